package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestReplicasOfUnformedCluster(t *testing.T) {
	t.Parallel()
	endedEarly := func(formed bool) history.History {
		h := history.History{Events: []history.Event{
			history.ConvergedEvent("first start", history.Convergence{OK: formed}),
			{Kind: "note", Data: map[string]any{history.DataTimedOut: 0.0}},
		}}
		for _, node := range []string{"n1", "n2", "n3"} {
			h.Replicas = append(h.Replicas, history.Replica{Node: node, Target: "OTHER", Source: history.SourceJsz})
		}
		return h
	}
	c := check.ReplicaAgreement{Targets: []string{"ORDERS"}}
	runTable(t, []tableCase{
		{"no stream was created", c, endedEarly(false), open(check.CodeNoOps)},
		{"it may have been", c, endedEarly(true), fail(check.CodeReplicaMissing)},
	})
}
