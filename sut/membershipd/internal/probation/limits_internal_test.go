package probation

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// One replica gets no result, while the node has another result each second.
func TestAReplicaWaitsWhileTheQueueMoves(t *testing.T) {
	const queued = 100
	inTurn := func(result Result) func(*Manager, []*replica, int) {
		return func(mgr *Manager, queue []*replica, n int) {
			mgr.applyResult(queue[min(n, queued-1)], time.Now(), result)
		}
	}
	for name, c := range map[string]struct {
		own    Result
		others func(mgr *Manager, queue []*replica, n int)
		want   time.Duration
	}{
		"no answer for any": {Unanswered, inTurn(Unanswered), unansweredTimeout},
		"no result for any": {Pending, inTurn(Pending), overdueAfter},
		"no answer for one": {Unanswered, inTurn(Agrees), queued*time.Second + unansweredTimeout},
		"the others differ": {Unanswered, inTurn(Differs), queued*time.Second + unansweredTimeout},
		"no result for one": {Pending, inTurn(Agrees), queued*time.Second + overdueAfter},
		"later probations": {Unanswered, func(mgr *Manager, _ []*replica, _ int) {
			mgr.awaitingVerdict.Add(1)
			mgr.applyResult(&replica{}, time.Now(), Agrees)
		}, unansweredTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			mgr := New(Config{Log: slog.New(slog.DiscardHandler), MayGiveUp: true})
			r := &replica{caughtUpAt: time.Now()}
			mgr.SetCompareFunc(func(string) bool { return true })
			mgr.applyResult(r, time.Now(), c.own)
			var queue []*replica
			for range queued {
				queue = append(queue, &replica{})
			}
			for n := range 2 * queued {
				if mgr.mayServe(r, "", mgr.stalledFor(r)) {
					break
				}
				await.Sleep(t.Context(), time.Second)
				c.others(mgr, queue, n)
			}
			if held := time.Since(r.caughtUpAt) - time.Second; held != c.want {
				t.Errorf("%s: the replica was last held after %v, want %v", name, held, c.want)
			}
		})
	}
}

func TestAReplicaThatMayLackMessagesNeverServesWithoutAComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mgr := New(Config{Log: slog.New(slog.DiscardHandler)})
		r := &replica{caughtUpAt: time.Now(), asset: seam.Asset{Account: "BUS", Stream: "ORDERS"}}
		mgr.onProbation[r.local] = r
		requests := 0
		mgr.SetCompareFunc(func(string) bool { requests++; return true })
		const polls = 3600
		for range polls {
			if mgr.mayServe(r, "", mgr.stalledFor(r)) {
				t.Fatalf("the replica serves after %v", time.Since(r.caughtUpAt))
			}
			await.Sleep(t.Context(), time.Second)
		}
		if requests < polls/2 {
			t.Errorf("the replica has asked for only %d comparisons in %d polls", requests, polls)
		}
		var d health.Data
		mgr.Amend(&d)
		if want := "stream BUS/ORDERS: " + overdueReason; !slices.Equal(d.Behind.First, []string{want}) {
			t.Errorf("the node reports %q, want %q", d.Behind.First, want)
		}
		mgr.applyResult(r, time.Now(), Agrees)
		if !mgr.mayServe(r, "", mgr.stalledFor(r)) {
			t.Error("a late comparison does not end the probation")
		}
	})
}
