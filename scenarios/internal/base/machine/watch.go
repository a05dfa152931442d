package machine

import (
	"context"
	"errors"
	"sync"
	"time"
)

const readEvery = 250 * time.Millisecond

// A Watcher collects the machine's problems during one scenario. A nil Watcher sees none.
type Watcher struct {
	read   func() Reading
	now    func() int64
	ctxErr func() error
	stop   func()

	mu       sync.Mutex
	oomKills uint64 // the highest count so far
	trouble  Trouble
}

// Watch takes readings until Stop is called, and notes when ctx is cancelled. now is the history's clock.
func Watch(ctx context.Context, read func() Reading, now func() int64) *Watcher {
	w := &Watcher{read: read, now: now, ctxErr: ctx.Err}
	w.update()
	done := make(chan struct{})
	var polling sync.WaitGroup
	polling.Go(func() {
		ticker := time.NewTicker(readEvery)
		defer ticker.Stop()
		for interrupt := ctx.Done(); ; w.update() {
			select {
			case <-done:
				return
			case <-interrupt:
				interrupt = nil // the cluster still runs while its evidence is collected
			case <-ticker.C:
			}
		}
	})
	w.stop = func() {
		close(done)
		polling.Wait()
	}
	return w
}

// Stop ends the readings. Call it once.
func (w *Watcher) Stop() {
	if w != nil {
		w.stop()
	}
}

// Trouble takes one more reading, and returns all problems so far.
func (w *Watcher) Trouble() Trouble {
	if w == nil {
		return Trouble{}
	}
	return w.update()
}

func (w *Watcher) update() Trouble {
	w.mu.Lock()
	defer w.mu.Unlock()
	r, t, now := w.read(), &w.trouble, w.now()
	t.disk.note(r.Disk, now)
	t.descriptors.note(r.Descriptors, now)
	if err := w.ctxErr(); errors.Is(err, context.Canceled) { // a timeout is not a signal
		t.interrupt.note(err, now)
	}
	if t.readAt != 0 && r.OOMKills > w.oomKills {
		t.oomKills = append(t.oomKills, interval{t.readAt, now})
	}
	w.oomKills = max(w.oomKills, r.OOMKills) // a reading has 0 if the counter could not be opened
	t.readAt = max(now, 1)
	return *t
}
