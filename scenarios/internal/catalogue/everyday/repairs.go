package everyday

import (
	"context"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// repairsPrefix, followed by a phase's name, names the measurements of [countRepairs].
const repairsPrefix = "after "

// status is the part of membershipd's /statusz response that reports damage and repairs.
// Differ lists replicas that disagree with their peers, Healed those that were resynced, and Kept the files of
// quarantined messages that an operator should review.
type status struct {
	Replicas struct{ Differ, Healed, Kept statusList }
	Store    struct{ Damaged, Lost []string }
}

type statusList struct {
	Count int
	First []string // the first few entries
}

// unrepairedCount returns the number of replicas that still differ from their peers, plus the damage reported in the
// store.
func (s status) unrepairedCount() int { return s.Replicas.Differ.Count + len(s.Store.Damaged) }

// countRepairs returns a step that records, for each node, how many replicas it has resynced since its start, how
// much damage remains, and how much it has left for an operator to review. It first waits up to recoveryTimeout for
// repairs in progress to finish.
func countRepairs(phase string) engine.Step {
	return engine.Do("count healings, and files to review", func(ctx context.Context, r *engine.Run) error {
		waitCtx, cancel := context.WithTimeout(ctx, recoveryTimeout)
		defer cancel()
		for _, n := range r.Cluster.Nodes() {
			s, err := waitForRepairs(ctx, waitCtx, n.Endpoints().Status)
			if err != nil {
				return engine.ClusterFailed(err)
			}
			r.Measure(repairsPrefix+phase, strings.Join(append(s.Replicas.Differ.First, s.Replicas.Kept.First...), "; "),
				map[string]any{"healings": s.Replicas.Healed.Count, "unhealed": s.unrepairedCount(),
					"to_review": s.Replicas.Kept.Count + len(s.Store.Lost)}, n.ID())
		}
		return nil
	})
}

// waitForRepairs polls a node's status until it shows no damage or waitCtx ends, and returns the last result. The
// requests use ctx, so that the status can still be read after waitCtx has ended.
func waitForRepairs(ctx, waitCtx context.Context, statusURL string) (status, error) {
	for {
		var s status
		err := observe.GetJSON(ctx, statusURL, &s)
		repaired := err == nil && s.unrepairedCount() == 0
		if repaired || !await.Sleep(waitCtx, pollInterval) {
			return s, err
		}
	}
}
