package explore

import (
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/generate"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// replicasAgree is the claim about the files of the workloads' streams. What the nodes report about
// these and all other streams is compared by [engine.Converged].
func replicasAgree(r *engine.Run, parts []part, x simulated.Exploration) []reports.Claim {
	c := check.ReplicaAgreement{Source: history.SourceBlocks, AllowDeleted: true,
		Nodes: min(len(r.Plan.Nodes()), cluster.DefaultSize)}
	var expiring []string
	for _, p := range parts {
		for _, l := range p.loads {
			c.Targets = append(c.Targets, l.Replicas...)
			if p.name == "expiry" {
				expiring = append(expiring, l.Replicas...)
			}
		}
		if p.name == load.JetStream {
			c.Configured = true
			r.Rec.Last(func(h *history.History) { c.Targets = append(c.Targets, generatedFiles(h)...) })
		}
	}
	if c.Nodes == 1 || deleted(r) {
		return nil
	}
	if !convergedLast(r) {
		r.NotExamined("The files of replicas, because the cluster has not converged.")
		return nil
	}
	anyMayLag := c.Configured || x.Stage == Lagging || hasGroup(x.Variant, periodicSync) || hasGroup(x.Variant, encryption)
	all := len(c.Targets)
	r.Rec.Last(func(h *history.History) {
		c.Targets = slices.DeleteFunc(c.Targets, func(target string) bool {
			return (anyMayLag || slices.Contains(expiring, target)) && !filesAreCurrent(h, target)
		})
	})
	if len(c.Targets) < all {
		r.NotExamined("The files of streams that are encrypted, or behind the memory of their node. What the nodes " +
			"report about them is compared.")
	}
	if len(c.Targets) == 0 {
		return nil
	}
	return []reports.Claim{engine.Claim("replicas-agree",
		"The files of all replicas hold the same messages, every checksum verified.", c)}
}

// convergedLast reports whether the last wait for convergence succeeded.
func convergedLast(r *engine.Run) (ok bool) {
	r.Rec.Last(func(h *history.History) {
		for i := range h.Events {
			if c, is := h.Events[i].Convergence(); is {
				ok = c.OK
			}
		}
	})
	return ok
}

// filesAreCurrent reports whether the files of each replica have as many messages as its node reports.
// A running node may not have flushed yet. It writes no tombstone for what a limit or a catch-up removes.
// A replay of its Raft log cuts off the tombstones of expired messages.
// Its index.db may name blocks that it has removed since.
func filesAreCurrent(h *history.History, target string) bool {
	type size struct{ messages, last uint64 }
	reported, read := map[string]size{}, map[string]size{}
	for _, r := range h.Replicas {
		switch {
		case r.Target != target:
		case r.Source == history.SourceJsz:
			reported[r.Node] = size{r.Msgs, r.Last}
		case r.Source == history.SourceBlocks && r.Err == "" && !strings.Contains(r.Damage, "index.db"):
			read[r.Node] = size{r.Msgs, r.Last}
		}
	}
	return maps.Equal(reported, read)
}

// generatedFiles lists the streams that the generator has created, and that end with several replicas
// in files.
func generatedFiles(h *history.History) (targets []string) {
	created, replicated := map[string]bool{}, map[string]bool{}
	for i := range h.Ops {
		if _, name, ok := strings.Cut(h.Ops[i].Key, ".API.STREAM.CREATE."); ok && h.Ops[i].Target == generate.Target {
			created[name] = true
		}
	}
	for _, r := range h.Replicas {
		if r.Source == history.SourceJsz {
			replicated[r.Target] = r.Replicas > 1
		}
	}
	for _, r := range h.Replicas {
		_, name, _ := strings.Cut(r.Target, "/")
		if r.Source == history.SourceBlocks && created[name] && replicated[r.Target] && !slices.Contains(targets, r.Target) {
			targets = append(targets, r.Target)
		}
	}
	return targets
}
