package workload_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

func TestNewInboxGetsEachAnswerOnce(t *testing.T) {
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	ws := []workload.Workload{&workload.Service{Subject: "price", Clients: 2, Rate: 50, NewInbox: true}}
	setUp(ctx, t, b, ws...)
	run(ctx, t, b, ws, func() { b.awaitOK(ctx, t, history.Request, 20) })
	answers := 0
	for _, d := range b.history(t).Deliveries {
		if d.Kind == check.KindAnswer {
			answers++
		}
	}
	if ok := b.ops(history.Request, history.OK); answers != ok {
		t.Errorf("%d answers to %d requests", answers, ok)
	}
}
