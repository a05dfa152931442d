package groupcommit

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// maxChanges bounds how long the first client of a group waits for the others.
const maxChanges = 1024

// A group is the changes that share one sync. Its goroutine holds seam.Machine.Writes.
type group struct {
	*committer

	config server.StreamConfig
	shared bool // otherwise it has one change, which the server syncs

	deferral *seam.Deferral
	changes  int
	bytes    uint64
	earlier  uint64 // bytes from before the group that share its sync
	closed   bool
}

// run takes publishes and acks in turn, so that neither kind waits for the other.
func (g *group) run() error {
	for before := -1; !g.closed && g.changes > before; {
		before = g.changes
		if err := g.publish(); err != nil {
			return err
		}
		if err := g.ack(); err != nil {
			return err
		}
	}
	return g.commit()
}

func (g *group) publish() error {
	p, ok := g.intake.Next()
	if !ok {
		return nil
	}
	return g.apply(p.Store, func() (seam.Change, bool) { return changeOfPublish(g.store, &g.config, p) })
}

// ack finishes the next job that a worker has acknowledged. It leaves naks and the like to the server.
func (g *group) ack() error {
	for ack, ok := g.nextAck(); ok; ack, ok = g.nextAck() {
		if job := ack.Job(); job != 0 {
			return g.finish(ack, job)
		}
		ack.Pass()
	}
	return nil
}

func (g *group) finish(ack seam.Ack, job uint64) error {
	do := func() {
		onlyAppends := g.deferral != nil // or apply would have ended the deferral
		ack.Finish(g.stream, job, onlyAppends)
	}
	return g.apply(do, func() (seam.Change, bool) { return changeOfAck(g.store, job) })
}

// apply makes a change. One that cannot wait for the group's sync follows it, and gets its own from the server.
func (g *group) apply(do func(), foresee func() (_ seam.Change, known bool)) error {
	if !g.join(foresee) {
		if err := g.commit(); err != nil {
			return err
		}
	}
	do()
	g.changes++
	g.closed = g.deferral == nil || g.changes >= maxChanges
	return nil
}

// join begins the deferral before it looks at the store, so that no expiry comes between the look and the change.
func (g *group) join(foresee func() (seam.Change, bool)) bool {
	if !g.shared {
		return false
	}
	if g.deferral == nil {
		if !g.begin() {
			return false
		}
	}
	change, known := foresee()
	if !known || g.earlier+g.bytes+change.Appends > mark.MaxGroup || !g.end.OnlyAppends(change) {
		return false
	}
	g.bytes += change.Appends
	return true
}

// begin may leave an empty deferral, for commit to end.
func (g *group) begin() bool {
	if g.deferral = g.end.Defer(); g.deferral == nil {
		return false
	}
	g.consumers.Follow(g.deferral)
	if mutant.Planted != mutant.AcksBeforeSync {
		g.outbox.Hold()
	}
	g.calm.Reset(calmAfter)
	var err error
	g.earlier, err = g.noteSynced() // within the deferral, no compaction moves the end of the block
	return err == nil
}

// commit sends nothing after an error, and the stream never does again.
func (g *group) commit() error {
	if g.deferral == nil {
		return nil
	}
	g.consumers.GuardNew() // no event tells of an ephemeral one
	if err := g.deferral.Commit(); err != nil {
		return err
	}
	g.set.CountIf(g.bytes > 0, workaround.GroupCommit)
	g.deferral, g.bytes = nil, 0
	g.outbox.Release()
	return nil
}
