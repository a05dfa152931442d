package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// report is a line of the Antithesis SDK, as far as it matters here.
type report struct {
	Assert *struct {
		Message   string          `json:"message"`
		Display   string          `json:"display_type"` // Always, AlwaysOrUnreachable, Unreachable, Sometimes, Reachable
		Hit       bool            `json:"hit"`
		Condition bool            `json:"condition"`
		Details   json.RawMessage `json:"details"`
	} `json:"antithesis_assert"`
}

// readAssertions records the assertions that the daemons have evaluated.
func (r *Run) readAssertions(ctx context.Context) {
	for _, n := range r.Cluster.Nodes() {
		a, ok := n.(cluster.Asserting)
		if !ok {
			continue
		}
		b, err := a.Assertions(ctx)
		if err == nil {
			err = r.recordAssertions(n.ID(), b)
		}
		if err != nil {
			r.fail("read the assertions of "+string(n.ID()), err)
		}
	}
}

func (r *Run) recordAssertions(id cluster.NodeID, lines []byte) error {
	for line := range bytes.Lines(lines) {
		var rep report
		if err := json.Unmarshal(line, &rep); err != nil {
			if !bytes.HasSuffix(line, []byte("\n")) {
				return nil // the daemon was killed while it wrote
			}
			return fmt.Errorf("read %q: %w", line, err)
		}
		a := rep.Assert
		if a == nil || !a.Hit || a.Display == "Sometimes" { // one that does not hold every time
			continue
		}
		r.Rec.Event(history.Event{Kind: check.KindAssertion, Name: a.Message, Nodes: []string{string(id)},
			Detail: string(a.Details), Data: map[string]any{check.DataHolds: a.Condition}})
	}
	return nil
}

func (r *Run) assertionsRecorded() (found bool) {
	r.Rec.Last(func(h *history.History) {
		found = slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Kind == check.KindAssertion })
	})
	return found
}

func (r *Run) assertionFailed() (found bool) {
	r.Rec.Last(func(h *history.History) {
		found = slices.ContainsFunc(h.Events, func(e history.Event) bool {
			holds, _ := e.Data[check.DataHolds].(bool)
			return e.Kind == check.KindAssertion && !holds
		})
	})
	return found
}

// assertionsHold is a claim of every scenario whose daemons report assertions.
func (r *Run) assertionsHold(others []reports.Claim) reports.Claim {
	onDisk := r.Scenario.Observe.DiskFaults || slices.ContainsFunc(r.Steps, func(s Step) bool {
		d, ok := faults.Lookup(s.Fault)
		return ok && (d.Group == "disk" || d.Name == "out-of-descriptors") // no file can be opened then
	})
	// Only a run with a failed assertion has the parameter, so that stored proofs keep their claims.
	loses := r.Scenario.Mode.NegativeControl && r.assertionFailed() &&
		slices.ContainsFunc(others, func(c reports.Claim) bool { return c.ExpectCode == check.CodeAckedMissing })
	return Claim("assertions-hold", "No assertion in the server's own code failed.",
		check.Assertions{DiskFaults: onDisk, OneReplica: r.Scenario.Cluster.Replicas == 1, LosesCommits: loses})
}
