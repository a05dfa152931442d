package app

import (
	"context"
	"syscall"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

func TestOnlyWorkThatPausesWithACallerIsItsWork(t *testing.T) {
	s := newStage(t)
	rec, generator := s.env.Recorder, s.service("generator")
	generator.process = &service{send: func(sig syscall.Signal) {
		rec.Traffic(history.Traffic{At: rec.Now() + int64(appBound), Kind: history.AppPublish, Instance: s.in.name, Seq: 1,
			Subject: map[syscall.Signal]string{cluster.SIGSTOP: "ticks", cluster.SIGCONT: "orders"}[sig]})
	}}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	s.in.observeWithCallersPaused(over, []*instance{generator}, []string{"ended", "orders", "ticks"}, 0)
	called := ""
	for _, x := range snapshot(rec).Traffic {
		if x.Kind == history.AppCalled {
			called += x.Subject + " for " + x.Text
		}
	}
	if called != "orders for generator" {
		t.Errorf("got %q", called)
	}
}
