package bench

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// fakeGroup takes writes again a fixed time after it has lost its leader or regained its quorum.
// Until then writes get no answer.
type fakeGroup struct {
	election time.Duration
	down     map[int]bool
	leads    int
	from     time.Time
}

func (g *fakeGroup) signal(ctx context.Context, node int, sig syscall.Signal) error {
	if sig == cluster.SIGCONT {
		return g.start(ctx, node)
	}
	g.down[node] = true
	if node == g.leads {
		g.leads, g.from = nextNode(node), time.Now().Add(g.election)
	}
	return nil
}

func (g *fakeGroup) start(_ context.Context, node int) error {
	if len(g.down) > 1 {
		g.from = time.Now().Add(g.election)
	}
	delete(g.down, node)
	return nil
}

func (g *fakeGroup) waitHealthy(context.Context) error   { return nil }
func (g *fakeGroup) leader(context.Context) (int, error) { return g.leads, nil }

func (g *fakeGroup) write(ctx context.Context, node int) error {
	if g.down[node] || len(g.down) > 1 || time.Now().Before(g.from) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func electsIn(d time.Duration) system {
	return system{name: d.String(), withCluster: func(_ context.Context, f func(raftCluster) error) error {
		return f(&fakeGroup{election: d, down: map[int]bool{}})
	}}
}

func TestOutagesAreMeasuredPrecisely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Rounds: 3, Note: t.Logf}
		rows, err := o.measureOutages(t.Context(), Failovers{}, electsIn(42*time.Millisecond), electsIn(5*time.Second))
		if err != nil || len(rows) != 2*len(outages) {
			t.Fatalf("%d rows: %v", len(rows), err)
		}
		for _, r := range rows {
			want := map[string][2]float64{"42ms": {0.042, 0.047}, "5s": {5, 5.05}}[r.System]
			if r.Spread.N != o.Rounds || r.Spread.Median < want[0] || r.Spread.Max > want[1] {
				t.Errorf("got %+v, want %v", r, want)
			}
		}
	})
}

func TestOutageWithoutEndIsAnError(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	absent := etcdSystem(t.Context())
	synctest.Test(t, func(t *testing.T) {
		rows, err := Options{Rounds: 1, Note: t.Logf}.measureOutages(t.Context(), Failovers{Rows: []string{"killed"}},
			electsIn(time.Hour), electsIn(time.Second), absent)
		if !errors.Is(err, context.DeadlineExceeded) || len(rows) != 3 || rows[0].Spread.N != 0 ||
			rows[1].Spread.N != 1 || rows[2].NotMeasured == "" {
			t.Errorf("got %+v, %v", rows, err)
		}
	})
}
