package probation

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// One replica gets no result, while the node has another result each second.
func TestAReplicaWaitsWhileTheQueueMoves(t *testing.T) {
	const queued = 100
	inTurn := func(result Result) func(*Watch, []*replica, int) {
		return func(w *Watch, queue []*replica, n int) { w.take(queue[min(n, queued-1)], time.Now(), result) }
	}
	for name, c := range map[string]struct {
		own    Result
		others func(w *Watch, queue []*replica, n int)
		want   time.Duration
	}{
		"no answer for any": {Unanswered, inTurn(Unanswered), answerLimit},
		"no result for any": {Pending, inTurn(Pending), compareLimit},
		"no answer for one": {Unanswered, inTurn(Agrees), queued*time.Second + answerLimit},
		"the others differ": {Unanswered, inTurn(Differs), queued*time.Second + answerLimit},
		"no result for one": {Pending, inTurn(Agrees), queued*time.Second + compareLimit},
		"later probations": {Unanswered, func(w *Watch, _ []*replica, _ int) {
			w.unproven.Add(1)
			w.take(&replica{}, time.Now(), Agrees)
		}, answerLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, r := New(Config{Log: slog.New(slog.DiscardHandler)}), &replica{current: time.Now()}
			w.CompareWith(func(string) bool { return true })
			w.take(r, time.Now(), c.own)
			var queue []*replica
			for range queued {
				queue = append(queue, &replica{})
			}
			for n := range 2 * queued {
				if w.compared(r, "", w.stalled(r)) {
					break
				}
				await.Sleep(t.Context(), time.Second)
				c.others(w, queue, n)
			}
			if held := time.Since(r.current) - time.Second; held != c.want {
				t.Errorf("%s: the replica was last held after %v, want %v", name, held, c.want)
			}
		})
	}
}
