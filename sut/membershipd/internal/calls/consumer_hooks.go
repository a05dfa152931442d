package calls

import (
	"cmp"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// hookConsumerAssignments registers callbacks that run just before and just after the server applies a meta log entry
// that assigns a consumer to its peers, or removes it. Three workarounds for nats-server bugs need them:
//   - ConsumerStart chooses the first sequence of an ephemeral consumer (start_time.go).
//   - PendingRefiltered keeps a consumer signaled when its filters are removed (filter_removal.go).
//   - InterestMoved updates the consumer's stand-in (standin.go).
//
// A stand-in is a hidden consumer that makes an interest stream keep the messages of a consumer that runs on other
// nodes, or that is paced (delays deliveries).
//
// A server that is starting or catching up may run the callbacks out of order or skip them; see [seam.AssignmentHooks].
func (g *Guard) hookConsumerAssignments(hooks *seam.AssignmentHooks) {
	meta := seam.MetaNode(g.srv)
	if meta == nil {
		return // the server is shutting down
	}
	self := meta.ID()
	hooks.Around(meta, func(c seam.ConsumerEntry) (before, after func()) {
		if !c.Assigned() && meta.State() == server.Leader { // State takes no lock
			g.noteRemoval(streamOf(c), c)
		}
		return g.planConsumerEntry(c, self)
	})
}

func streamOf(c seam.ConsumerEntry) streamName {
	return streamName{Account: cmp.Or(c.Client.Service, c.Client.Account), Stream: c.Stream}
}

// planConsumerEntry returns the functions to run before and after the server applies a consumer's meta log entry.
// Either may be nil. self is this node's Raft peer ID.
//
// It runs when the entry is committed, under the lock of the meta group's Raft node. Earlier entries may not be applied
// yet, so it looks only at the entry, and leaves the stream and the consumer to the returned functions.
func (g *Guard) planConsumerEntry(c seam.ConsumerEntry, self string) (before, after func()) {
	name := streamOf(c)
	assignedHere := slices.Contains(c.Group.Peers, self)
	var config server.ConsumerConfig
	if assignedHere {
		config = c.Config()
	}
	singleEphemeral := config.Durable == "" && len(c.Group.Peers) == 1
	var mayLoseFilters, setsStart bool
	var chosenStart uint64
	switch {
	case !assignedHere || !c.Assigned(): // the consumer runs elsewhere, or the entry removes it
	case maySkipAtStart(config) && singleEphemeral && g.workarounds.On(workaround.ConsumerStart):
		// The start is written into the log entry, so reserve room for it now. Its value can be chosen only once
		// the earlier entries are applied.
		setStart := c.ReserveStart()
		setsStart = true
		before = func() {
			if s := g.openedStream(name); s != nil {
				chosenStart = s.setEphemeralStart(c, setStart)
			}
		}
	case unfiltered(&config) && g.workarounds.On(workaround.PendingRefiltered):
		mayLoseFilters = true // the entry may update a consumer that has filters now
		before = func() {
			if s := g.openedStream(name); s != nil {
				s.beforeFilterRemoval(c.Name)
			}
		}
	}
	affectsStandIn := g.workarounds.On(workaround.InterestMoved) && (!assignedHere || isPaced(&config))
	if !mayLoseFilters && !setsStart && !affectsStandIn {
		return before, nil
	}
	return before, func() {
		switch s := g.openedStream(name); {
		case s == nil:
		case mayLoseFilters:
			s.resubscribeConsumer(c.Name)
		case setsStart:
			s.confirmStart(c.Name, chosenStart)
		}
		g.syncStandIns(name, c.Name)
	}
}
