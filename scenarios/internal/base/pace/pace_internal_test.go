package pace

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// Due times that pass while everything is busy are counted as skipped, and no more than the bound
// is ever in flight.
func TestOpenLoopBound(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	release := make(chan struct{})
	var inFlight, most atomic.Int64
	done := make(chan int)
	go func() {
		done <- Open(ctx, New(5000), func(int) {
			if n := inFlight.Add(1); n > most.Load() {
				most.Store(n)
			}
			<-release
			inFlight.Add(-1)
		})
	}()
	for inFlight.Load() < maxInFlight && await.Sleep(ctx, time.Millisecond) {
	}
	await.Sleep(ctx, 20*time.Millisecond) // due times pass while all slots are in use
	cancel()
	close(release)
	if skipped := <-done; skipped == 0 {
		t.Error("due times passed while all slots were busy, and none was counted as skipped")
	}
	if most.Load() > maxInFlight {
		t.Errorf("%d were in flight", most.Load())
	}
}

func TestPacerCatchUp(t *testing.T) {
	p := &Pacer{interval: 10 * time.Millisecond, due: time.Now().Add(-35 * time.Millisecond)}
	if n := p.CatchUp(); n < 4 {
		t.Errorf("gave up %d due times, at least 4 have passed", n)
	}
	if n := (&Pacer{interval: time.Hour, due: time.Now().Add(time.Hour)}).CatchUp(); n != 0 {
		t.Errorf("gave up %d due times that are to come", n)
	}
}

// Most operations of clients that began together must be close enough to race.
func TestPacerBunches(t *testing.T) {
	const draws = 1000
	p, early := New(1), 0
	for range draws {
		in := p.due.Sub(p.begin)
		if in < 0 || in >= p.interval {
			t.Fatalf("due %v after the interval of %v began", in, p.interval)
		}
		if in < p.interval/10 {
			early++
		}
		p.skip(1)
	}
	if early < draws*2/5 || early > draws*3/4 {
		t.Errorf("%d of %d operations were due in the first tenth of their interval", early, draws)
	}
}
