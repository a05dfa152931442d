// Package replicas compares the replicas of streams at the end of a run.
package replicas

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Files are the streams whose files must agree, as ACCOUNT/STREAM.
type Files struct {
	Targets   []string
	MayLag    []string // those targets whose files may be behind what their node reports
	Generated bool     // also the streams of package generate; then any may lag
}

// Claims returns none if nothing can be compared.
func (f Files) Claims(r *engine.Run) []reports.Claim {
	c := check.ReplicaAgreement{Source: history.SourceBlocks, AllowDeleted: true, Configured: f.Generated,
		Targets: slices.Clone(f.Targets), Nodes: min(len(r.Plan.Nodes()), cluster.DefaultSize)}
	if f.Generated {
		r.Rec.Last(func(h *history.History) { c.Targets = append(c.Targets, generatedFiles(h)...) })
	}
	if c.Nodes == 1 {
		return nil
	}
	if !convergedLast(r) {
		r.NotExamined("The files of replicas, because the cluster has not converged.")
		return nil
	}
	all := len(c.Targets)
	r.Rec.Last(func(h *history.History) {
		c.Targets = slices.DeleteFunc(c.Targets, func(target string) bool {
			return (f.Generated || slices.Contains(f.MayLag, target)) && filesLag(h, target)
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

// Converge is [engine.Converge], with more time if consumers remove messages. A replica that has missed an
// ack finds that out at its next periodic check.
func Converge(when string, consumed bool) engine.Step {
	step := engine.Converge(when)
	if consumed {
		step.Do = func(ctx context.Context, r *engine.Run) error {
			waiting, cancel := context.WithTimeout(ctx, check.LateRemoval)
			defer cancel()
			observe.WaitConverged(waiting, r.Cluster, observe.Want{Every: 3 * time.Second})
			return r.Converge(ctx, when)
		}
	}
	return step
}

// Record records what each node reports about its streams.
func Record() engine.Step {
	return engine.Do("record the replicas", func(ctx context.Context, r *engine.Run) error {
		for _, v := range observe.All(ctx, r.Cluster) {
			for _, s := range v.Streams {
				r.Rec.Replica(history.Replica{Node: string(v.Node), Target: s.Target, Source: history.SourceJsz,
					First: s.First, Last: s.Last, Msgs: s.Msgs, Bytes: s.Bytes, Deleted: s.Deleted, Replicas: s.Replicas})
			}
		}
		return nil
	})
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

// filesLag reports whether the files of a replica differ from what its node reports, and only in harmless ways.
// A running node may not have flushed yet. It writes no tombstone for what a limit or a catch-up removes.
// A replay of its Raft log cuts off the tombstones of expired messages.
// Its index.db may name blocks that it has removed since.
func filesLag(h *history.History, target string) bool {
	type size struct{ messages, first, last uint64 }
	reported, read := map[string]size{}, map[string]size{}
	for _, r := range h.Replicas {
		switch {
		case r.Target != target:
		case r.BadRecords > 0: // no lag explains a wrong checksum
			return false
		case r.Source == history.SourceJsz:
			reported[r.Node] = size{r.Msgs, r.First, r.Last}
		case r.Source == history.SourceBlocks && r.Err == "" && !strings.Contains(r.Damage, "index.db"):
			read[r.Node] = size{r.Msgs, r.First, r.Last}
		}
	}
	for node, files := range read {
		has := reported[node]
		unflushed := has.last - min(has.last, files.last)
		if files.first <= has.first && files.last <= has.last && files.messages+unflushed < has.messages {
			return false // they lack a message in the middle
		}
	}
	return !maps.EqualFunc(reported, read, func(a, b size) bool { return a.messages == b.messages && a.last == b.last })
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

// OrElse takes some last steps if the cluster fails a step. One that does not converge may have lost messages too.
// The scenario's Finally comes before these steps.
func OrElse(step engine.Step, last []engine.Step) engine.Step {
	do := step.Do
	step.Do = func(ctx context.Context, r *engine.Run) error {
		err := do(ctx, r)
		if errors.Is(err, engine.ErrClusterFailed) {
			return cmp.Or(r.Play(ctx, slices.Concat(r.Scenario.Finally, last)...), err)
		}
		return err
	}
	return step
}
