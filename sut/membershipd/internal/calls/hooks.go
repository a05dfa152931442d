package calls

import (
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file connects the package's workarounds, each of which counters one bug of nats-server, to the server's events.
// An event is a log line that package seam recognizes; see [seam.Kind] for when each occurs. The server logs
// synchronously, so a hook runs before the server takes its next step. Each hook is explained where it is defined.
//
// Here a stream is the Guard's state for a local stream replica, and a seam.Ledger is a local consumer replica.

// RegisterHooks registers the Guard's hooks for the server's events. The hooks already work before
// [Guard.Start], while the server opens its store.
func (g *Guard) RegisterHooks(events *seam.Events) {
	// At this event the meta group runs, but has not heard from another node yet.
	events.On(seam.RoutesListen, func(seam.Event) {
		g.watchAssignments()
		g.hookConsumerAssignments(&events.AssignmentHooks)
		g.watchMetaSnapshots(&events.AssignmentHooks)
	})
	events.On(seam.RestoreBegins, byName(func(name streamName) { g.restoring.Store(name, true) }))
	// streamFor installs the per-stream workarounds the first time that it sees a replica.
	for _, kind := range []seam.Kind{seam.StreamOpened, seam.StreamStarts, seam.StreamLeads, seam.ConsumerLeads} {
		events.On(kind, byName(func(name streamName) { g.streamFor(name) }))
	}
	events.On(seam.StreamLeads, byName(g.cacheNodes))
	for _, h := range g.hooks() {
		if g.workarounds.On(h.workaround) {
			events.On(h.kind, h.run)
		}
	}
	g.hookDirectGets(events)
}

// hook is the action of one workaround at one kind of server event. The server's goroutine waits for it.
type hook struct {
	kind       seam.Kind
	workaround workaround.ID
	run        func(seam.Event)
}

// hooks lists the hooks of the workarounds. Hooks for the same kind of event run in this order.
func (g *Guard) hooks() []hook {
	// A stand-in is a hidden consumer that makes an interest stream keep another consumer's messages.
	standIn := func(e seam.Event) { g.syncStandIns(nameOf(e), e.Consumer) }
	return []hook{
		{seam.BatchResumes, workaround.BatchAtLimit, g.prepareBatchRecovery},
		{seam.StreamOpened, workaround.BatchAtLimit, byName(g.finishBatchRecovery)},
		// Before it replays the Raft log, the server looks up the start of the duplicate window by time.
		{seam.StreamOpened, workaround.BlockTimes, g.withStream((*stream).fixBlockTimes)},
		{seam.StreamFailed, workaround.UnstartedLog, byName(g.keepStreamLog)},
		{seam.StreamStarts, workaround.RestoreReceiver, g.leadOrStop},
		{seam.StreamAwaitsConsumers, workaround.InterestMoved, byName(func(name streamName) { g.syncStandIns(name) })},
		{seam.StreamLeads, workaround.RestoreCommit, byName(g.unmarkRestore)},
		{seam.StreamLeads, workaround.RestoreReceiver, byName(g.resumeLogApply)},
		// A scale-down to one replica ends with this event, before the server applies the next assignment.
		{seam.StreamLeads, workaround.FailedAssignment, g.withStream(func(s *stream) { s.replica.ClearMonitorFlag() })},
		{seam.StreamLeads, workaround.MirrorStart, g.withStream((*stream).prepareMirrorLeader)},
		{seam.StreamLeads, workaround.SourceDuplicates, g.withStream((*stream).startSources)},

		{seam.RestoreBegins, workaround.RestoreReceiver, byName(g.pauseLogApply)},
		{seam.RestoreBegins, workaround.RestoreCommit, byName(g.markRestore)},
		{seam.RestoreEnds, workaround.RestoreCommit, byName(g.completeRestore)},
		{seam.OrphanSearch, workaround.RestoreCommit, g.postponeOrphanSearch},
		{seam.RestoreFailed, workaround.FailedAssignment, byName(g.noteFailedRestore)},

		{seam.ConsumerStarts, workaround.InterestMoved, standIn},
		{seam.ConsumerRemoving, workaround.InterestMoved, standIn},
		{seam.ConsumerFailed, workaround.UnstartedLog, g.keepConsumerLog},
		{seam.ConsumerRetried, workaround.RestoredConsumer, g.abortStaleRetry},
		{seam.ConsumerLeads, workaround.ConsumerStart, g.fixConsumerStart},
		{seam.ConsumerLeads, workaround.InterestMoved, standIn},
		{seam.ConsumerLeads, workaround.AckWait, g.withConsumer((*stream).restartAckWaits)},
		{seam.ConsumerLeads, workaround.StaleRedeliveryCount, g.withConsumer((*stream).clearStaleRedeliveries)},
		{seam.ConsumerLeads, workaround.PendingCount, g.withConsumer((*stream).recountAfterElection)},
		{seam.ConsumerLeads, workaround.AckAllStale, g.withConsumer((*stream).correctAcks)},
		{seam.ConsumerLeads, workaround.AckAllRemoved, g.parkInherited},
	}
}

func nameOf(e seam.Event) streamName { return streamName{e.Account, e.Stream} }

// byName returns a hook that calls f with the name of the event's stream.
func byName(f func(streamName)) func(seam.Event) {
	return func(e seam.Event) { f(nameOf(e)) }
}

// withStream returns a hook that calls f if this node has a replica of the event's stream.
func (g *Guard) withStream(f func(*stream)) func(seam.Event) {
	return func(e seam.Event) {
		if s := g.streamFor(nameOf(e)); s != nil {
			f(s)
		}
	}
}

// withConsumer returns a hook that calls f with the event's consumer locked.
func (g *Guard) withConsumer(f func(*stream, seam.Ledger)) func(seam.Event) {
	return func(e seam.Event) {
		if s := g.openedStream(nameOf(e)); s != nil {
			s.ledgers.WithConsumer(e.Consumer, func(c seam.Ledger) { f(s, c) })
		}
	}
}
