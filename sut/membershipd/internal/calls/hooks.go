package calls

import (
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Attach adds the Guard's hooks. They work before [Guard.Start], while the server opens its store.
func (g *Guard) Attach(events *seam.Events) {
	events.On(seam.RoutesListen, func(seam.Event) {
		g.watchAssignments()
		g.cueConsumers(&events.Cues)
	})
	events.On(seam.RestoreBegins, byName(func(name streamName) { g.restoring.Store(name, true) }))
	for _, kind := range []seam.Kind{seam.StreamOpened, seam.StreamLeads, seam.ConsumerLeads} {
		events.On(kind, byName(func(name streamName) { g.watch(name) }))
	}
	events.On(seam.StreamLeads, byName(g.locate))
	for _, h := range g.hooks() {
		if g.set.On(h.of) {
			events.On(h.at, h.run)
		}
	}
}

// A hook is what one workaround does at one kind of event.
type hook struct {
	at  seam.Kind
	of  workaround.ID
	run func(seam.Event)
}

// hooks returns them in the order in which they run.
func (g *Guard) hooks() []hook {
	standIn := func(e seam.Event) { g.standIn(nameOf(e), e.Consumer) }
	return []hook{
		// Before a replay, the server finds the window for duplicates by time.
		{seam.StreamOpened, workaround.BlockTimes, g.ofStream((*stream).orderTimes)},
		{seam.StreamFailed, workaround.UnstartedLog, byName(g.keepLog)},
		{seam.StreamStarts, workaround.RestoreReceiver, g.leadOrStop},
		{seam.StreamAwaits, workaround.InterestMoved, byName(func(name streamName) { g.standIn(name) })},
		{seam.StreamLeads, workaround.RestoreCommit, byName(g.endRestore)},
		{seam.StreamLeads, workaround.RestoreReceiver, byName(g.releaseLog)},
		// A scale-down to one replica ends with this event, before the server applies the next assignment.
		{seam.StreamLeads, workaround.FailedAssignment, g.ofStream(func(s *stream) { s.replica.AllowGroup() })},
		{seam.StreamLeads, workaround.MirrorStart, g.ofStream((*stream).leadMirror)},
		{seam.StreamLeads, workaround.SourceTwice, g.ofStream((*stream).startSources)},

		{seam.RestoreBegins, workaround.RestoreReceiver, byName(g.holdLog)},
		{seam.RestoreBegins, workaround.RestoreCommit, byName(g.beginRestore)},
		{seam.RestoreEnds, workaround.RestoreCommit, byName(g.completeRestore)},
		{seam.RestoreFailed, workaround.FailedAssignment, byName(g.noteFailedRestore)},

		{seam.ConsumerStarts, workaround.InterestMoved, standIn},
		{seam.ConsumerLeaves, workaround.InterestMoved, standIn},
		{seam.ConsumerFailed, workaround.UnstartedLog, g.saveConsumer},
		{seam.ConsumerRetried, workaround.RestoredConsumer, g.endStaleRetry},
		{seam.ConsumerLeads, workaround.ConsumerStart, g.selectStart},
		{seam.ConsumerLeads, workaround.InterestMoved, standIn},
		{seam.ConsumerLeads, workaround.AckWait, g.ofConsumer((*stream).beginAckWaits)},
		{seam.ConsumerLeads, workaround.RedeliveredStays, g.ofConsumer((*stream).forgetRedeliveries)},
		{seam.ConsumerLeads, workaround.PendingCount, g.ofConsumer((*stream).countSoon)},
		{seam.ConsumerLeads, workaround.AckAllStale, g.ofConsumer((*stream).vetAcks)},
		{seam.ConsumerLeads, workaround.AckAllRemoved, g.parkInherited},
	}
}

func nameOf(e seam.Event) streamName { return streamName{e.Account, e.Stream} }

func byName(f func(streamName)) func(seam.Event) {
	return func(e seam.Event) { f(nameOf(e)) }
}

// ofStream calls f if this node has a replica of the event's stream.
func (g *Guard) ofStream(f func(*stream)) func(seam.Event) {
	return func(e seam.Event) {
		if s := g.watch(nameOf(e)); s != nil {
			f(s)
		}
	}
}

// ofConsumer calls f under the lock of the event's consumer.
func (g *Guard) ofConsumer(f func(*stream, seam.Ledger)) func(seam.Event) {
	return func(e seam.Event) {
		if s := g.watch(nameOf(e)); s != nil && s.opened.Load() {
			s.ledgers.Named(e.Consumer, func(c seam.Ledger) { f(s, c) })
		}
	}
}
