package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestAReplicaNeedsTheTimeToCatchUp(t *testing.T) {
	t.Parallel()
	ends := func(third history.Replica, waits ...bool) history.History {
		s := (&story{}).event(0, history.ConvergedEvent("first", history.Convergence{OK: true}))
		s.event(sec, history.Event{Kind: "fault", Name: "stop", Stage: history.StageDecided})
		for _, ok := range waits {
			s.event(2*sec, history.ConvergedEvent("after", history.Convergence{OK: ok}))
		}
		whole := history.Replica{Last: 9, Digest: "a"}
		for node, r := range map[string]history.Replica{"n1": whole, "n2": whole, "n3": third} {
			r.Node, r.Target, r.Source, r.Replicas, r.Msgs = node, "S", history.SourceBlocks, 3, r.Last
			s.h.Replicas = append(s.h.Replicas, r)
		}
		return s.h
	}
	c, differ := check.ReplicaAgreement{Configured: true}, fail(check.CodeReplicasDiffer)
	behind := history.Replica{Last: 5, Digest: "b"}
	runTable(t, []tableCase{
		{"behind", c, ends(behind), open(check.CodeUnsettled)},
		{"after a convergence", c, ends(behind, true), differ},
		{"after a wait in vain", c, ends(behind, false), differ},
		{"other messages", c, ends(history.Replica{Last: 9, Digest: "b"}), differ},
		{"damaged", c, ends(history.Replica{Last: 5, Digest: "b", Damaged: 1}), fail(check.CodeReplicaDamaged)},
	})
}
