package promise

import (
	"io"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// A stream has lost one of two messages, and its ordered consumer has got none.
func TestARefusalExplainsOnlyWhatItsClientsLack(t *testing.T) {
	for refusedOn, want := range map[string]string{
		"":      "behind acked-missing",
		"S":     "call-refused acked-missing",
		"OTHER": "call-refused behind acked-missing",
	} {
		rec, err := history.NewRecorder(io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		for i, value := range []string{"kept", "lost"} {
			op := &history.Op{Kind: history.Publish, Target: "S", Value: value}
			rec.Invoke(op)
			op.Outcome, op.Seq = history.OK, uint64(i+1)
			rec.Complete(op)
		}
		rec.Item(history.Item{Target: "S", Seq: 1, Value: "kept"})
		rec.Drain(history.Drain{Target: "S", Complete: true, Items: 1, First: 1, Last: 1})
		if refusedOn != "" {
			rec.Event(history.Refusal{Client: "c", Call: "pull", Target: refusedOn, Answer: "no"}.Event())
		}
		var codes []string
		for _, c := range AdjustForRefusals(&engine.Run{Rec: rec}, []reports.Claim{
			engine.Claim("ordered", "", check.Followed{Target: "S", MinClients: 1}),
			engine.Claim("intact", "", check.StreamAccounting{Target: "S"}),
		}) {
			rec.Last(func(h *history.History) {
				r, _ := c.Spec.Run(h)
				codes = append(codes, r.Code)
			})
		}
		if got := strings.Join(codes, " "); got != want {
			t.Errorf("with a refusal on %q: got %s, want %s", refusedOn, got, want)
		}
	}
}
