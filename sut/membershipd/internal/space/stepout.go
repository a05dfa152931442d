package space

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// This file decides when a running node "steps out": it stops its server, so that its full disk does not block the
// cluster's writes. absence.go decides when it returns.
//
// The levels of free space are multiples of the disk's reserve (volume.go): ample from 5/4, short below 1, and
// exhausted below 1/2. A node steps out when its disk is about to be exhausted, provided that the other nodes keep a
// quorum without it. Each node broadcasts a report of its free space, from which the others judge that.

// ErrStepsOut is wrapped by the error with which [Budget.Run] stops a node whose disk is almost full, and that the
// other nodes can do without.
var ErrStepsOut = errors.New("the disk has almost no space left")

// ShortageMessage describes this node's shortage of disk space, or returns "" if there is none.
func (b *Budget) ShortageMessage() string {
	if c := b.shortage.Load(); c != nil {
		return *c
	}
	return ""
}

// A stepOutWatch decides when the running node steps out. Only Budget.Run uses it.
type stepOutWatch struct {
	*Budget

	startedAt   time.Time // when Budget.Run started
	freeAtStart int64     // bytes
	caughtUp    bool      // the node has been caught up at some point since it started
	streams     []Stream  // cached result of Server.Streams
	listedAt    time.Time
}

// assess completes this node's report by setting own.CanStepOut, and updates the shortage message.
func (w *stepOutWatch) assess(own *report) {
	if own.Size == 0 { // the volume could not be measured
		return
	}
	if time.Since(w.listedAt) > reportInterval/2 {
		w.streams, w.listedAt = w.server.Streams(), time.Now()
	}
	reports := w.reports()
	// whyNeeded is "" if the nodes with room form a quorum of the cluster and of the streams without this node.
	whyNeeded := w.cfg.whyNeeded(own.Volume, w.streams, nodesWithRoom(reports))
	// A node that has just returned must not block writes merely because the others' reports have not arrived yet.
	awaitingReports := time.Since(w.startedAt) < reportTTL && len(reports) < w.cfg.ClusterSize()
	own.CanStepOut = whyNeeded == "" || awaitingReports
	w.caughtUp = w.caughtUp || own.CaughtUp
	w.updateShortageMessage(own.Volume, whyNeeded)
}

// updateShortageMessage sets the text that [Budget.ShortageMessage] returns. Once set, the text stays until space is
// ample again, so that the node's health does not flap.
func (w *stepOutWatch) updateShortageMessage(own Volume, whyNeeded string) {
	var shortage string
	recovering := w.ShortageMessage() != "" && own.Free < own.ampleLevel()
	if own.isShort() || recovering {
		shortage = own.shortageMessage()
		if whyNeeded != "" {
			shortage += "; this node cannot step out: " + whyNeeded
		}
	}
	w.shortage.Store(&shortage)
}

// shouldStepOut reports whether the node should step out now. left is its free space after the writes in flight.
func (w *stepOutWatch) shouldStepOut(own report, left int64) bool {
	switch {
	case !own.CanStepOut || !own.isShort():
		return false
	// The node may have returned to an almost full disk in order to apply a purge. Let it use most of the space that
	// it started with.
	case !w.caughtUp:
		return own.Free <= min(own.exhaustedLevel(), w.freeAtStart/4)
	}
	return left < own.exhaustedLevel()
}

// confirm reports whether the node can still step out according to fresh measurements from the other nodes. If two
// nodes run short at the same time, at least one of them learns of the other this way.
func (w *stepOutWatch) confirm(ctx context.Context, nc *nats.Conn) bool {
	v, streams := w.cfg.Volume(), w.server.Streams()
	spared := func(replies answers) bool { return w.cfg.whyNeeded(v, streams, nodesWithRoom(replies.reports())) == "" }
	// ask collects the other nodes' answers for up to one reporting interval, and stops early once spared is true.
	return spared(w.cfg.ask(ctx, nc, question{}, reportInterval, spared))
}

func (v Volume) shortageMessage() string {
	return fmt.Sprintf("the disk is short of space: %d MiB are free, and it needs %d MiB", v.Free>>20, v.ampleLevel()>>20)
}
