package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// defaultNodes is the size of the clusters that scenarios run.
const defaultNodes = 3

// ReplicaAgreement compares the replicas of each stream, as the record last has them. Each replica
// comes from its own node: a request through the cluster would reach whichever node answers.
type ReplicaAgreement struct {
	// as in Replica.Target; empty means all that the record has
	Targets []string `json:"targets,omitempty"`
	// a history.Source; "" means jsz and blocks, each judged on its own
	Source       string `json:"source,omitempty"`
	Nodes        int    `json:"nodes,omitempty"`         // replicas that each target must have; 0 means 3
	AllowDeleted bool   `json:"allow_deleted,omitempty"` // sequences may be missing inside, as in a bucket

	// Configured takes the place of Nodes. Each target must have the replicas that its configuration
	// asked for at the end, on any nodes, or one on each member of a cluster that is too small for
	// them.
	Configured bool `json:"configured,omitempty"`
	// Running is for nodes that were read while they ran. A replica may then lack a message that has just expired,
	// and files may lack the last writes of their node. Neither explains a wrong checksum.
	Running bool `json:"running,omitempty"`
}

// replicaSet is the last record of every replica from one source.
type replicaSet struct {
	source string
	last   map[string]map[string]history.Replica // by target and node
	newest map[string]int64                      // by node, the time of its newest record
}

// agreement collects the results of all sources.
type agreement struct {
	damaged, differ, missing *violation
	whyInconclusive          error
	targets, replicas        int
	fewest                   int // replicas that a target must have

	history  *history.History
	lags     map[string]replicaLag // by target
	lagging  int                   // replicas that were not compared by their content
	excused  ledger.ReasonCounts
	cutShort bool
}

// Name implements Checker.
func (ReplicaAgreement) Name() string { return "replica-agreement" }

func (c ReplicaAgreement) judge(h *history.History) (judgement, error) {
	if !slices.Contains([]string{"", history.SourceJsz, history.SourceBlocks, history.SourceConsumers}, c.Source) {
		return judgement{}, inconclusive(CodeBadParams, "There is no source %q.", c.Source)
	}
	if len(h.Ops) == 0 && len(timedOutSteps(h)) > 0 && !everConverged(h) {
		return judgement{}, inconclusive(CodeNoOps, "The run ended before the cluster had formed.")
	}
	a := &agreement{
		damaged: newViolation(CodeReplicaDamaged, promiseReplicas,
			"{replica|replicas} {is|are} damaged or {lacks|lack} sequences"),
		differ:  newViolation(CodeReplicasDiffer, promiseReplicas, "{replica|replicas} {differs|differ} from the others"),
		missing: newViolation(CodeReplicaMissing, promiseReplicas, "{replica|replicas} {is|are} missing"),
		history: h, lags: c.lagsOf(h), excused: ledger.ReasonCounts{}, cutShort: c.cutShort(h),
	}
	for _, source := range c.sources() {
		set := newReplicaSet(h, source)
		if len(set.last) == 0 {
			continue
		}
		targets := c.Targets
		if len(targets) == 0 {
			targets = sortedKeys(set.last)
		}
		for _, target := range targets {
			a.targets++
			want := c.wanted(h, target)
			a.fewest = min(cmp.Or(a.fewest, want), want)
			a.whyInconclusive = cmp.Or(a.whyInconclusive,
				tooFew(CodeTooFewNodes, len(set.newest), want, "nodes reported their replicas (%s)", source))
			c.judgeTarget(set, target, want, a)
		}
	}
	if a.targets == 0 {
		return judgement{}, inconclusive(CodeNoReplicas, "The record has no replica (source %q).", c.Source)
	}
	j := judgement{
		figures: append([]Figure{count("copies", a.replicas), count("targets", a.targets)},
			excusedFigures(a.excused)...),
		violations:      []*violation{a.damaged, a.differ, a.missing},
		whyInconclusive: a.whyInconclusive,
		passReason: text.Sprintf("{The|All} %d {replica|replicas} of %s {agrees|agree}, with at least %d of each.",
			a.replicas, text.Count(a.targets, "{stream or consumer|streams or consumers}"), a.fewest),
	}
	if a.lagging > 0 {
		j.figures = append(j.figures, count("lagging", a.lagging))
		j.passReason += fmt.Sprintf(
			" %s still changing. The messages missing there may have expired, or were not flushed yet.",
			text.Count(a.lagging, "{replica was|replicas were}"))
	}
	return j, nil
}

func (c ReplicaAgreement) sources() []string {
	if c.Source == "" {
		return []string{history.SourceJsz, history.SourceBlocks}
	}
	return []string{c.Source}
}

func (c ReplicaAgreement) nodes() int { return cmp.Or(c.Nodes, defaultNodes) }

// wanted is the number of replicas that a target must have.
func (c ReplicaAgreement) wanted(h *history.History, target string) int {
	if !c.Configured {
		return c.nodes()
	}
	want := 1
	for _, r := range h.Replicas {
		if r.Target == target {
			want = max(want, min(r.Replicas, cmp.Or(r.Members, r.Replicas)))
		}
	}
	return want
}

func newReplicaSet(h *history.History, source string) replicaSet {
	set := replicaSet{source: source, last: map[string]map[string]history.Replica{}, newest: map[string]int64{}}
	for _, r := range h.Replicas {
		if r.Source != source {
			continue
		}
		if set.last[r.Target] == nil {
			set.last[r.Target] = map[string]history.Replica{}
		}
		if old, ok := set.last[r.Target][r.Node]; !ok || r.At >= old.At {
			set.last[r.Target][r.Node] = r
		}
		set.newest[r.Node] = max(set.newest[r.Node], r.At)
	}
	return set
}

func (c ReplicaAgreement) judgeTarget(set replicaSet, target string, want int, a *agreement) {
	present := 0
	var readable []history.Replica
	for _, node := range sortedKeys(set.last[target]) {
		r := set.last[target][node]
		if set.source == history.SourceJsz && set.newest[node]-r.At > semantics.ReplicaUnreported {
			continue // the node reports other streams, but no longer this one
		}
		present++
		if set.hasSoundTwin(r) { // so its empty blocks have lost nothing
			r.Damaged -= r.EmptyBlocks
		}
		if r.Damaged > 0 && a.lags[target].outdatedIndex(r) {
			r.Damaged = 0
		}
		earlier, wasDamaged := earlierDamage(a.history, r)
		switch {
		case r.Err != "":
			a.whyInconclusive = cmp.Or(a.whyInconclusive,
				inconclusive(CodeUnreadable, "%s's replica of %s (%s) could not be read: %s", node, target, set.source, r.Err))
			continue
		case set.source != history.SourceJsz && r.Digest == "":
			a.whyInconclusive = cmp.Or(a.whyInconclusive,
				inconclusive(CodeUnreadable, "%s's replica of %s has no digest.", node, target))
			continue
		case r.Damaged > 0 && r.Damage != "":
			a.damaged.add(atTime(r.At).about(About{Object: target, Quote: r.Damage}),
				"%s's replica of %s is damaged in %s", node, target, r.Damage)
		case r.Damaged > 0 || r.Deleted > 0 && !c.AllowDeleted:
			a.damaged.add(atTime(r.At).about(About{Object: target}),
				"%s's replica of %s (%s): %d damaged {record|records}, %d {sequence|sequences} missing inside, %d "+
					"{message|messages} from %d to %d",
				node, target, set.source, r.Damaged, r.Deleted, r.Msgs, r.First, r.Last)
		case wasDamaged:
			a.damaged.add(atTime(earlier.At).about(About{Object: target, Quote: earlier.Damage}),
				"%s's replica of %s was damaged in %s", node, target, earlier.Damage)
		}
		readable = append(readable, r)
	}
	a.replicas += len(readable)
	if a.cutShort && (present < want || !atSamePoint(readable)) {
		a.whyInconclusive = cmp.Or(a.whyInconclusive,
			inconclusive(CodeUnsettled, "The run ended before the replicas of %s had the time to catch up after a fault.",
				target))
		return
	}
	if lack := want - present; lack > 0 && len(set.newest) >= want {
		a.missing.add(moment{}.about(About{Object: target}),
			"%s has %d {replica|replicas} on %d {node|nodes} (%s), %d {is|are} needed",
			target, present, len(set.newest), set.source, want)
		a.missing.count += lack - 1
	}
	compareReplicas(a.lags[target].withoutLagging(readable, a), a.differ)
}

// cutShort reports whether the run did not wait for the cluster after its last fault. A wait in vain excuses
// nothing.
func (c ReplicaAgreement) cutShort(h *history.History) bool {
	for _, e := range slices.Backward(h.Events) {
		if wait, ok := e.Convergence(); ok {
			return c.Configured && wait.OK && semantics.InstabilityOf(h).Contain(semantics.Forever)
		}
	}
	return false
}

// atSamePoint reports whether none of the replicas can be behind another.
func atSamePoint(rs []history.Replica) bool {
	return !slices.ContainsFunc(rs, func(r history.Replica) bool { return !sameSize(r, rs[0]) })
}

// hasSoundTwin reports whether a replica without any damage has the same messages.
func (set replicaSet) hasSoundTwin(r history.Replica) bool {
	for _, other := range set.last[r.Target] {
		if other.Err == "" && other.Damaged == 0 && contentOf(other) == contentOf(r) {
			return true
		}
	}
	return false
}

// content must be the same in every replica.
type content struct {
	first, last, msgs, bytes uint64
	digest                   string
}

func contentOf(r history.Replica) content {
	k := content{first: r.First, last: r.Last, msgs: r.Msgs}
	if r.Msgs == 0 {
		k.first = 0 // an empty stream starts at 0, 1 or last+1, depending on how it became empty
	}
	if r.Source == history.SourceJsz {
		k.bytes = r.Bytes
	} else {
		k.digest = r.Digest
	}
	return k
}

// compareReplicas finds the replicas that differ from the majority.
func compareReplicas(rs []history.Replica, differ *violation) {
	votes := map[content]int{}
	var most history.Replica
	for _, r := range rs {
		votes[contentOf(r)]++
	}
	for _, r := range rs {
		if votes[contentOf(r)] > votes[contentOf(most)] {
			most = r
		}
	}
	for _, r := range rs {
		if contentOf(r) != contentOf(most) {
			differ.add(atTime(r.At).about(About{Object: r.Target, Replicas: []history.Replica{r, most}}),
				"%s (%s): %s has %s, %s has %s", r.Target, r.Source, r.Node, describe(r), most.Node, describe(most))
		}
	}
}

func describe(r history.Replica) string {
	if r.Source == history.SourceConsumers {
		return r.Digest
	}
	s := text.Sprintf("%d {message|messages} from %d to %d", r.Msgs, r.First, r.Last)
	if r.Source == history.SourceBlocks {
		return fmt.Sprintf("%s, digest %.12s", s, r.Digest)
	}
	return text.Sprintf("%s, %d {byte|bytes}", s, r.Bytes)
}

func (c ReplicaAgreement) corruptions() []Corruption {
	all := []Corruption{
		{"damage-replica", Fail, CodeReplicaDamaged, "a replica", c.damageReplica},
		{"drop-replica", Fail, CodeReplicaMissing, "a node that reported a second stream", c.dropReplica},
	}
	if c.nodes() > 1 || c.Configured {
		all = append(all, Corruption{"drop-replica-message", Fail, CodeReplicasDiffer, "a replica", c.dropMessage})
	}
	return all
}

// judged selects the replicas that the checker judges: the last record of each.
func (c ReplicaAgreement) judged(h *history.History) func(r *history.Replica) bool {
	return func(r *history.Replica) bool {
		return slices.Contains(c.sources(), r.Source) && (len(c.Targets) == 0 || slices.Contains(c.Targets, r.Target)) &&
			!slices.ContainsFunc(h.Replicas, func(o history.Replica) bool { return sameReplica(o, *r) && o.At > r.At })
	}
}

func sameReplica(a, b history.Replica) bool {
	return a.Source == b.Source && a.Target == b.Target && a.Node == b.Node
}

func (c ReplicaAgreement) dropMessage(h *history.History, rng *rand.Rand) string {
	if c.cutShort(h) {
		return ""
	}
	judged, lags := c.judged(h), c.lagsOf(h)
	replicated := func(r *history.Replica) bool {
		return judged(r) && c.wanted(h, r.Target) > 1 &&
			lags[r.Target].isQuiescent(newReplicaSet(h, r.Source).last[r.Target])
	}
	return change(rng, &h.Replicas, replicated, func(r *history.Replica) string {
		r.Bytes++
		r.Digest = "sha256:0000 " + neverSent
		r.Msgs -= min(r.Msgs, 1)
		return fmt.Sprintf("made %s's replica of %s (%s) differ", r.Node, r.Target, r.Source)
	})
}

func (c ReplicaAgreement) damageReplica(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Replicas, c.judged(h), func(r *history.Replica) string {
		r.Damaged++
		r.BadRecords++
		return fmt.Sprintf("damaged a record of %s's replica of %s (%s)", r.Node, r.Target, r.Source)
	})
}

// dropReplica removes a node's replica of one stream, if the node reported other streams. A node
// that reported nothing is no evidence.
func (c ReplicaAgreement) dropReplica(h *history.History, rng *rand.Rand) string {
	if c.cutShort(h) {
		return ""
	}
	judged := c.judged(h)
	i := pick(rng, h.Replicas, func(r *history.Replica) bool {
		nodes, others := map[string]bool{}, false
		for _, o := range h.Replicas {
			if o.Source == r.Source && o.Target == r.Target {
				nodes[o.Node] = true
			}
			others = others || o.Source == r.Source && o.Node == r.Node && o.Target != r.Target
		}
		known := !c.Configured || len(nodes) > 1 || len(c.Targets) > 0 // without this replica
		return judged(r) && others && known && len(nodes) <= c.wanted(h, r.Target)
	})
	if i < 0 {
		return ""
	}
	gone := h.Replicas[i]
	h.Replicas = without(h.Replicas, func(r history.Replica) bool { return sameReplica(r, gone) })
	return fmt.Sprintf("removed %s's replica of %s (%s)", gone.Node, gone.Target, gone.Source)
}
