package stall

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/reports/history"
)

func TestCPUStalls(t *testing.T) {
	for name, c := range map[string]struct {
		loadavg      string
		frozen, want time.Duration
	}{
		"busy":          {loadavg: "39.00 9.10 2.00 16/512 77"},
		"overloaded":    {loadavg: "1.00 1.00 1.00 64/512 77", want: 1500 * time.Millisecond},
		"without /proc": {frozen: 3 * time.Second, want: 3 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second+time.Millisecond)
			defer cancel()
			began := time.Now()
			now := func() int64 {
				d := time.Since(began)
				if d > time.Second {
					d += c.frozen
				}
				return int64(d)
			}
			w := &Watcher{now: now}
			w.watchCPU(ctx, func() float64 { return overloadOf(c.loadavg, 2) })
			if got := time.Duration(w.stalls.Within(0, now())); got != c.want {
				t.Errorf("%s: stalled for %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestTimeoutSkipsStalls(t *testing.T) {
	for stalled, want := range map[time.Duration]time.Duration{
		0: time.Minute, 25 * time.Second: 85 * time.Second, time.Hour: 4 * time.Minute,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			w := &Watcher{now: func() int64 { return int64(time.Since(began)) },
				stalls: history.Stalls{CPU: [][2]int64{{0, int64(stalled)}}}}
			ctx, cancel := w.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			<-ctx.Done()
			if got := time.Since(began); got != want {
				t.Errorf("with a stall of %v the wait took %v, want %v", stalled, got, want)
			}
		})
	}
}
