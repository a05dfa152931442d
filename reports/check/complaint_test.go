package check_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestNodeThatIsNotReadyIsQuoted(t *testing.T) {
	e := history.ConvergedEvent("after the restore", history.Convergence{Seconds: 60, Ready: []string{"n1", "n2"}})
	e.At = 9
	says := func(node string, at int64, why string) history.Health {
		return history.Health{Node: node, Probe: "ready", At: at, Code: 503, Reason: `{"error":"` + why + `"}`}
	}
	r := check.Judge(check.Converged{Buckets: -1}, &history.History{Events: []history.Event{e},
		Health: []history.Health{says("n3", 1, "starts"), says("n3", 2, "no monitor"), says("n1", 3, "busy"),
			says("n3", 10, "ends")}})
	if len(r.Witnesses) != 1 || !strings.Contains(r.Witnesses[0].Text, `n3 says "no monitor"`) {
		t.Errorf("%+v", r)
	}
}

func TestRemovedNodeIsNotQuoted(t *testing.T) {
	e := history.ConvergedEvent("after the removal", history.Convergence{Ready: []string{"n1", "n2"}, Members: 2})
	r := check.Judge(check.Converged{Buckets: -1}, &history.History{Events: []history.Event{e},
		Health: []history.Health{{Node: "n3", Probe: "ready", Code: 503, Reason: `{"error":"no meta leader"}`}}})
	if len(r.Witnesses) != 1 || strings.Contains(r.Witnesses[0].Text, "n3") {
		t.Errorf("%+v", r)
	}
}
