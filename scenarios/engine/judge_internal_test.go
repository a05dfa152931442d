package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/reports"
)

func TestCancelledRunWaitsBrieflyForItsProof(t *testing.T) {
	for name, c := range map[string]struct {
		judging time.Duration
		cancel  bool // else the deadline passes
		want    error
	}{
		"a short record": {judging: time.Second, cancel: true},
		"a long record":  {judging: time.Minute, cancel: true, want: context.Canceled},
		"a deadline":     {judging: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			if c.cancel {
				cancel()
			}
			judged := make(chan struct{})
			p, err := unlessCancelled(ctx, judgeGrace, func() (reports.Proof, error) {
				defer close(judged)
				<-time.After(c.judging)
				return reports.Proof{Ops: 1}, nil
			})
			if !errors.Is(err, c.want) || (p.Ops == 1) != (c.want == nil) {
				t.Errorf("%s: a proof of %d operations and the error %v, want %v", name, p.Ops, err, c.want)
			}
			<-judged
		})
	}
}
