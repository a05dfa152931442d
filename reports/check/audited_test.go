package check_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestChangesThatShareARevisionCountSeparately(t *testing.T) {
	t.Parallel()
	const target = "control/settings"
	h := history.History{Drains: []history.Drain{{Target: check.TargetAudit, At: 9 * sec, Complete: true}}}
	for id := range int64(2) {
		h.Ops = append(h.Ops, history.Op{ID: id + 1, Client: "c", Kind: history.Put, Target: target, Key: "k",
			Invoke: (id + 1) * sec, Complete: (id+1)*sec + 1, Outcome: history.OK, Seq: 1})
	}
	if got := check.Judge(check.Audited{Target: target}, &h); !strings.HasPrefix(got.Reason, "2 of 2 confirmed changes") {
		t.Errorf("%+v", got)
	}
}
