package space

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// ErrStepsOut is wrapped by the error with which [Budget.Run] stops a node whose disk is almost full, and that the
// other nodes can do without.
var ErrStepsOut = errors.New("the disk has almost no space left")

// Complaint describes this node's shortage of disk space, or returns "" if there is none.
func (b *Budget) Complaint() string {
	if c := b.complaint.Load(); c != nil {
		return *c
	}
	return ""
}

// A stepOutWatch decides when the running node steps out. Only Budget.Run uses it.
type stepOutWatch struct {
	*Budget

	began       time.Time
	freeAtStart int64
	caughtUp    bool     // the node has been caught up at some point since it started
	streams     []Stream // cached result of Server.Streams
	listedAt    time.Time
}

// assess sets r.Spare, which says whether the cluster can do without this node, and updates the node's complaint.
func (w *stepOutWatch) assess(r *report) {
	if r.Size == 0 {
		return
	}
	if time.Since(w.listedAt) > interval/2 {
		w.streams, w.listedAt = w.server.Streams(), time.Now()
	}
	reports := w.reports()
	why := w.cfg.whyNeeded(r.Volume, w.streams, nodesWithRoom(reports))
	// A node that has just returned must not block writes merely because the others' reports have not arrived yet.
	awaitingReports := time.Since(w.began) < reportTTL && len(reports) < w.cfg.ClusterSize()
	r.Spare = why == "" || awaitingReports
	w.caughtUp = w.caughtUp || r.Current

	// Once raised, the complaint stays until space is ample again, so that the node's health does not flap.
	var complaint string
	recovering := w.Complaint() != "" && r.Free < r.ampleLevel()
	if r.isShort() || recovering {
		complaint = r.shortageMessage()
		if why != "" {
			complaint += "; this node cannot step out: " + why
		}
	}
	w.complaint.Store(&complaint)
}

// due reports whether the node should step out now. left is its free space after the writes in flight.
func (w *stepOutWatch) due(r report, left int64) bool {
	switch {
	case !r.Spare || !r.isShort():
		return false
	// The node may have returned to an almost full disk in order to apply a purge. Let it use most of the space that
	// it started with.
	case !w.caughtUp:
		return r.Free <= min(r.exhaustedLevel(), w.freeAtStart/4)
	}
	return left < r.exhaustedLevel()
}

// confirm reports whether the node can still step out according to fresh measurements from the other nodes. If two
// nodes run short at the same time, at least one of them learns of the other this way.
func (w *stepOutWatch) confirm(ctx context.Context, nc *nats.Conn) bool {
	v, streams := w.cfg.Volume(), w.server.Streams()
	spared := func(replies answers) bool { return w.cfg.whyNeeded(v, streams, nodesWithRoom(replies.reports())) == "" }
	return spared(w.cfg.ask(ctx, nc, question{}, interval, spared))
}

func (v Volume) shortageMessage() string {
	return fmt.Sprintf("the disk is short of space: %d MiB are free, and it needs %d MiB", v.Free>>20, v.ampleLevel()>>20)
}
