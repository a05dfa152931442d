package explore

import (
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

const second = Offset(time.Second)

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// Each panic is a finding, and takes the place of the harness's error about a dead server.
func TestEachPanicIsKept(t *testing.T) {
	panicked := func(said string) history.Event {
		return history.Exit{Node: "n1", Code: 2, Panicked: true, Said: said}.Event()
	}
	ev := reports.Evidence{Errors: []string{"start n1: no"},
		Claims: []reports.Claim{engine.Claim(engine.ExitsClaim, "", check.Exits{})}}
	r := judged(t, ev, nil, panicked("panic: index 7"), panicked("panic: nil. Why?"), panicked("panic: index 12"))
	if len(r.Failed) != 2 || strings.Contains(r.Failed[0].Detail, "nil") || !strings.Contains(r.Failed[0].Detail, "7") ||
		strings.Contains(r.Failed[1].Detail, "index") || !strings.Contains(r.Failed[1].Detail, "nil. Why?") {
		t.Errorf("the failures are %+v", r.Failed)
	}
}
