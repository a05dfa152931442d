// Package replicas provides the steps and the claim that compare a stream's replicas at the end of a run. A claim is a
// statement that a checker verifies from the history, the run's record.
//
// The history describes each replica from two sources: the state that its node reports
// ([history.SourceJsz]) and the contents of its message block files ([history.SourceBlocks]).
// Comparing the files is the stronger check, because it covers the messages and their checksums.
// But the files of a running node can legitimately lag behind its memory, so such streams are left
// out of the file comparison and reported as not checked.
package replicas

import (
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
	"github.com/unibus/unibus/sut/store"
)

// Files selects the streams whose replicas must have the same messages on disk.
type Files struct {
	Targets   []string // as ACCOUNT/STREAM
	MayLag    []string // the targets whose files may lag behind the state that their node reports
	Generated bool     // adds the streams created by package generate, and lets every target lag
}

// Claims returns the claim that the replicas' files agree. It returns nil if there is only one
// node, if the cluster has not converged, or if no stream is left to compare.
func (f Files) Claims(r *engine.Run) []reports.Claim {
	// Each target must have Nodes replicas or, with Configured, as many as its own configuration asks for. AllowDeleted
	// accepts gaps in the sequences, as in a bucket.
	checker := check.ReplicaAgreement{Source: history.SourceBlocks, AllowDeleted: true, Configured: f.Generated,
		Targets: slices.Clone(f.Targets), Nodes: min(len(r.Plan.Nodes()), cluster.DefaultSize)}
	if f.Generated {
		r.Rec.Last(func(h *history.History) { checker.Targets = append(checker.Targets, generatedStreams(h)...) })
	}
	if checker.Nodes == 1 {
		return nil
	}
	if !lastWaitConverged(r) {
		r.NotExamined("Whether the replicas' files match: the cluster did not converge.")
		return nil
	}
	targetCount := len(checker.Targets)
	r.Rec.Last(func(h *history.History) {
		checker.Targets = slices.DeleteFunc(checker.Targets, func(target string) bool {
			return (f.Generated || slices.Contains(f.MayLag, target)) && filesLag(h, target)
		})
	})
	if len(checker.Targets) < targetCount {
		r.NotExamined("Whether the replicas' files match, for streams whose files are encrypted or lag behind the " +
			"node's in-memory state: only the state that the nodes report is compared.")
	}
	if len(checker.Targets) == 0 {
		return nil
	}
	return []reports.Claim{engine.Claim("replicas-agree",
		"The files of all replicas hold the same messages, with valid checksums.", checker)}
}

// Converge is like [engine.Converge]. If acks remove messages from a
// stream, it first waits up to [check.LateRemoval] longer: a replica that missed an ack only
// removes the message at its next periodic check.
func Converge(when string, acksRemoveMessages bool) engine.Step {
	step := engine.Converge(when)
	if acksRemoveMessages {
		step.Do = func(ctx context.Context, r *engine.Run) error {
			waiting, cancel := context.WithTimeout(ctx, check.LateRemoval)
			defer cancel()
			// The result is ignored, because r.Converge decides whether the step fails.
			observe.WaitConverged(waiting, r.Cluster, observe.Want{Every: 3 * time.Second})
			return r.Converge(ctx, when)
		}
	}
	return step
}

// Record returns a step that adds the stream state reported by each node to the history.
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

// lastWaitConverged reports whether the last wait for convergence succeeded.
func lastWaitConverged(r *engine.Run) (ok bool) {
	r.Rec.Last(func(h *history.History) {
		for i := range h.Events {
			if c, isConvergence := h.Events[i].Convergence(); isConvergence {
				ok = c.OK
			}
		}
	})
	return ok
}

// filesLag reports whether a replica's files differ from the state that its node reports, in a way
// that does not indicate damage. The harmless causes are:
//
//   - A running node has not flushed its latest messages.
//   - The server writes no tombstone for messages that a limit or a catch-up removes.
//   - Replaying the Raft log truncates the tombstones of expired messages.
//   - index.db refers to blocks that the node has since removed.
//
// Encrypted files also count as lagging, because the harness does not read them. A bad checksum, or
// a message missing from the middle of the stream, makes filesLag return false, so that the files
// are compared.
//
// Files that are unreadable for another reason may be damaged, so they do not count as lagging.
// Unless another replica lags, the checker gets the stream and reports the claim as inconclusive.
func filesLag(h *history.History, target string) bool {
	reported, onDisk := map[string]replicaState{}, map[string]replicaState{} // by node
	unreadable := map[string]bool{}
	for _, replica := range h.Replicas {
		if replica.Target != target {
			continue
		}
		state := replicaState{messages: replica.Msgs, firstSeq: replica.First, lastSeq: replica.Last}
		isFromFiles := replica.Source == history.SourceBlocks
		hasStaleIndex := strings.Contains(replica.Damage, "index.db")
		switch {
		case replica.BadRecords > 0: // no lag explains a wrong checksum
			return false
		case replica.Source == history.SourceJsz:
			reported[replica.Node] = state
		case isFromFiles && replica.Err != "":
			unreadable[replica.Node] = !strings.Contains(replica.Err, store.ErrEncrypted.Error())
		case isFromFiles && !hasStaleIndex:
			onDisk[replica.Node] = state
			unreadable[replica.Node] = false
		}
	}
	isUnreadable := func(node string, _ replicaState) bool { return unreadable[node] }
	maps.DeleteFunc(reported, isUnreadable)
	maps.DeleteFunc(onDisk, isUnreadable)

	for node, files := range onDisk {
		if lacksMessagesInMiddle(files, reported[node]) {
			return false
		}
	}
	// A node whose files are encrypted, or have a stale index.db, is missing from onDisk, which counts as lag.
	upToDate := func(a, b replicaState) bool { return a.messages == b.messages && a.lastSeq == b.lastSeq }
	return !maps.EqualFunc(reported, onDisk, upToDate)
}

type replicaState struct{ messages, firstSeq, lastSeq uint64 }

// lacksMessagesInMiddle reports whether a replica's files have fewer messages than an unflushed tail explains. For
// example, if the node reports 9 messages up to sequence 9, files that end at sequence 7 must have at least 7.
func lacksMessagesInMiddle(files, reported replicaState) bool {
	if files.firstSeq > reported.firstSeq || files.lastSeq > reported.lastSeq {
		return false // the files cover another range, so their count says nothing about the middle
	}
	unflushed := reported.lastSeq - files.lastSeq
	return files.messages+unflushed < reported.messages
}

// generatedStreams returns the streams created by package generate that end the run with file storage
// and more than one replica.
func generatedStreams(h *history.History) (targets []string) {
	created := map[string]bool{}
	replicated := map[string]bool{}
	for i := range h.Ops {
		subject := h.Ops[i].Key
		if _, name, ok := strings.Cut(subject, ".API.STREAM.CREATE."); ok && h.Ops[i].Target == generate.Target {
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
		hasFiles := r.Source == history.SourceBlocks
		if hasFiles && created[name] && replicated[r.Target] && !slices.Contains(targets, r.Target) {
			targets = append(targets, r.Target)
		}
	}
	return targets
}

// WithFinalSteps wraps step so that, if it fails with [engine.ErrClusterFailed], the scenario's Finally
// steps and then the steps in last still run. A cluster that does not converge may also have lost messages,
// which the run would miss if it stopped there. An error from these steps takes precedence.
func WithFinalSteps(step engine.Step, last []engine.Step) engine.Step {
	do := step.Do
	step.Do = func(ctx context.Context, r *engine.Run) error {
		err := do(ctx, r)
		if errors.Is(err, engine.ErrClusterFailed) {
			if finalErr := r.Play(ctx, slices.Concat(r.Scenario.Finally, last)...); finalErr != nil {
				return finalErr
			}
		}
		return err
	}
	return step
}
