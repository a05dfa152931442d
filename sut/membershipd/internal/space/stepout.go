package space

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// ErrStepsOut stops a node whose disk is about to fill up, and that the others can do without.
var ErrStepsOut = errors.New("the disk has almost no space left")

// Complaint says that this node is short of space, or returns "".
func (b *Budget) Complaint() string {
	if c := b.complaint.Load(); c != nil {
		return *c
	}
	return ""
}

// watch decides when the running node steps out.
type watch struct {
	*Budget

	began       time.Time
	freeAtStart int64
	caughtUp    bool // at some time since the start
	streams     []Stream
	listed      time.Time
}

// judge sets whether the node can be spared, and its complaint.
func (w *watch) judge(r *report) {
	if r.Size == 0 {
		return
	}
	if time.Since(w.listed) > interval/2 {
		w.streams, w.listed = w.server.Streams(), time.Now()
	}
	heard := w.reports()
	why := w.cfg.needed(r.Volume, w.streams, withRoom(heard))
	// A node that returns must not hold up writes only because it has yet to hear the others.
	listens := time.Since(w.began) < forgetAfter && len(heard) < w.cfg.ClusterSize()
	r.Spare, w.caughtUp = why == "" || listens, w.caughtUp || r.Current

	var complaint string
	recovers := w.Complaint() != "" && r.Free < r.ample()
	if r.short() || recovers {
		complaint = r.shortage()
		if why != "" {
			complaint += "; this node cannot step out: " + why
		}
	}
	w.complaint.Store(&complaint)
}

// due reports whether it is time to step out. left is the free space after the writes in flight.
func (w *watch) due(r report, left int64) bool {
	switch {
	case !r.Spare || !r.short():
		return false
	case !w.caughtUp: // it may have returned to apply a purge
		return r.Free <= min(r.last(), w.freeAtStart/4)
	}
	return left < r.last()
}

// confirm has the others measure again. Of two nodes that run short at once, at least one then hears of the other.
func (w *watch) confirm(ctx context.Context, nc *nats.Conn) bool {
	v, streams := w.cfg.Volume(), w.server.Streams()
	spared := func(said answers) bool { return w.cfg.needed(v, streams, withRoom(said.reports())) == "" }
	return spared(w.cfg.ask(ctx, nc, question{}, interval, spared))
}

func (v Volume) shortage() string {
	return fmt.Sprintf("the disk is short of space: %d MiB are free, and it needs %d MiB", v.Free>>20, v.ample()>>20)
}
