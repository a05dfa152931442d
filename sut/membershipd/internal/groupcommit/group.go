package groupcommit

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file builds and commits one group.
//
// The first change that can share a sync begins a deferral, and holds back the stream's outgoing messages.
// Further changes join until no more are waiting or the group is full. The commit then syncs once and releases
// the messages. A change that cannot join ends the group: the group is committed first, and the server syncs
// that change by itself.
//
// A change is one publish, or one ack of a work queue message. During a deferral ([seam.GroupCommit]), the store keeps
// its writes in memory instead of syncing each. Only a change that does nothing but append to the store's last file can
// wait like that, and predict.go works out beforehand what a change will do.

// maxChanges limits the size of a group, and thereby how long its first client waits for the others.
const maxChanges = 1024

// A group is the changes that share one sync. It is used only while [seam.Machine.WriteLock] is held.
type group struct {
	*committer // has the stream's store, its waiting publishes and acks, and its outbox

	config   server.StreamConfig
	mayDefer bool // if false, the group has one change, which the server syncs

	deferral     *seam.GroupCommit // nil unless writes are being deferred
	changes      int               // the number applied so far
	bytes        uint64            // upper bound on what the deferred changes append
	earlierBytes uint64            // unsynced bytes from before the group, which share its sync
	closed       bool              // the group takes no more changes
}

// run applies waiting changes and commits them. It alternates between publishes and acks, so that neither
// starves.
func (g *group) run() error {
	for !g.closed {
		before := g.changes
		if err := g.applyNextPublish(); err != nil {
			return err
		}
		if err := g.applyNextAck(); err != nil {
			return err
		}
		if g.changes == before { // nothing was waiting
			break
		}
	}
	return g.commit()
}

func (g *group) applyNextPublish() error {
	p, ok := g.publishQueue.Next()
	if !ok {
		return nil
	}
	return g.apply(p.Store, func() (seam.Change, bool) { return predictPublish(g.store, &g.config, p) })
}

// applyNextAck applies the next plain ack. It passes naks and other responses on to the server.
func (g *group) applyNextAck() error {
	for ack, ok := g.nextAck(); ok; ack, ok = g.nextAck() {
		if seq := ack.AckedSeq(); seq != 0 {
			return g.applyAck(ack, seq)
		}
		ack.PassToServer()
	}
	return nil
}

func (g *group) applyAck(ack seam.Ack, seq uint64) error {
	do := func() {
		onlyAppends := g.deferral != nil // apply ends the deferral before any other kind of change
		ack.Finish(g.stream, seq, onlyAppends)
	}
	return g.apply(do, func() (seam.Change, bool) { return predictAck(g.store, seq) })
}

// apply makes a change by calling do. If the change cannot join the group, apply first commits the group, and
// the server syncs the change by itself.
func (g *group) apply(do func(), predict func() (_ seam.Change, known bool)) error {
	if !g.join(predict) {
		if err := g.commit(); err != nil {
			return err
		}
	}
	do()
	g.changes++
	// A change that was synced by itself ends the group.
	g.closed = g.deferral == nil || g.changes >= maxChanges
	return nil
}

// join reports whether a change can share the group's sync, and if so accounts for its size. It begins the
// deferral before it calls predict, because the deferral suspends expiry, which could otherwise invalidate the
// prediction.
func (g *group) join(predict func() (seam.Change, bool)) bool {
	if !g.mayDefer {
		return false
	}
	if g.deferral == nil {
		if !g.begin() {
			return false
		}
	}
	change, known := predict()
	// Recovery from a power failure accepts a gap only within mark.MaxGroupCommitBytes bytes of the block's end.
	tooLarge := g.earlierBytes+g.bytes+change.AppendedBytes > mark.MaxGroupCommitBytes
	if !known || tooLarge || !g.appender.OnlyAppends(change) {
		return false
	}
	g.bytes += change.AppendedBytes
	return true
}

// begin starts the deferral, and reports whether changes may join it. If it returns false, it may still have
// started an empty deferral, which commit ends.
func (g *group) begin() bool {
	if g.deferral = g.appender.BeginGroupCommit(); g.deferral == nil {
		return false
	}
	// From here on, a consumer syncs the deferral before it writes its state.
	g.consumers.Follow(g.deferral)
	// The mutant is a deliberately broken build that the tests must detect.
	if mutant.Planted != mutant.AcksBeforeSync {
		g.outbox.Hold()
	}
	g.idleTimer.Reset(idleTimeout)
	var err error
	g.earlierBytes, err = g.recordSyncedPosition() // during the deferral, no compaction can move the block's end
	return err == nil
}

// commit syncs the deferred changes and releases the messages that were held back. After an error the outbox
// stays held, so the stream never sends anything again.
func (g *group) commit() error {
	if g.deferral == nil {
		return nil
	}
	g.consumers.HookNew() // no event announces a new ephemeral consumer
	if err := g.deferral.Commit(); err != nil {
		return err
	}
	g.workarounds.CountIf(g.bytes > 0, workaround.GroupCommit)
	g.deferral = nil
	g.bytes = 0
	g.outbox.Release()
	return nil
}
