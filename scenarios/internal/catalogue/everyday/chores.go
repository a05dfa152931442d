package everyday

import (
	"context"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// choresAfter begins the names of the measurements of [countChores].
const choresAfter = "after "

// status is a part of membershipd's /statusz.
type status struct {
	Replicas struct{ Differ, Healed, Kept list }
	Store    struct{ Damaged, Lost []string }
}

type list struct {
	Count int
	First []string
}

func (s status) unhealed() int { return s.Replicas.Differ.Count + len(s.Store.Damaged) }

// countChores measures what each node has healed since its start, and what it leaves to an operator. It gives
// a healing time to end.
func countChores(phase string) engine.Step {
	return engine.Do("count healings, and files to review", func(ctx context.Context, r *engine.Run) error {
		healing, cancel := context.WithTimeout(ctx, recoverWithin)
		defer cancel()
		for _, n := range r.Cluster.Nodes() {
			var s status
			var err error
			for again := true; again; {
				s = status{}
				err = observe.GetJSON(ctx, n.Endpoints().Status, &s)
				done := err == nil && s.unhealed() == 0
				again = !done && await.Sleep(healing, lookEvery)
			}
			if err != nil {
				return engine.ClusterFailed(err)
			}
			r.Measure(choresAfter+phase, strings.Join(append(s.Replicas.Differ.First, s.Replicas.Kept.First...), "; "),
				map[string]any{"healings": s.Replicas.Healed.Count, "unhealed": s.unhealed(),
					"to_review": s.Replicas.Kept.Count + len(s.Store.Lost)}, n.ID())
		}
		return nil
	})
}
