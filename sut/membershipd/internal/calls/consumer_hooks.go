package calls

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// hookConsumerAssignments registers callbacks that run just before and just after the server applies
// the assignment or removal of a consumer. Three workarounds need them:
//   - ConsumerStart chooses the first sequence of an ephemeral consumer (start_time.go).
//   - PendingRefiltered keeps a consumer signaled when its filters are removed (filter_removal.go).
//   - InterestMoved updates the consumer's stand-in (standin.go).
//
// A server that is starting or catching up may run the callbacks out of order or skip them; see [seam.Cues].
func (g *Guard) hookConsumerAssignments(cues *seam.AssignmentHooks) {
	meta := seam.MetaNode(g.srv)
	if meta == nil {
		return // the server is shutting down
	}
	self := meta.ID()
	cues.Around(meta, func(c seam.ConsumerEntry) (before, after func()) {
		name := streamName{cmp.Or(c.Client.Service, c.Client.Account), c.Stream}
		assignedHere := slices.Contains(c.Group.Peers, self)
		ifOpen := func(f func(*stream)) {
			if s := g.streamFor(name); s != nil && s.opened.Load() {
				f(s)
			}
		}
		singleEphemeral := c.Config.Durable == "" && len(c.Group.Peers) == 1
		var mayLoseFilters bool
		switch {
		case !assignedHere || !c.Assigned():
		case maySkipAtStart(c.Config) && singleEphemeral && g.workarounds.On(workaround.ConsumerStart):
			setStart := c.ReserveStart()
			before = func() { ifOpen(func(s *stream) { s.setEphemeralStart(c, setStart) }) }
		case unfiltered(&c.Config) && g.workarounds.On(workaround.PendingRefiltered):
			mayLoseFilters = true
			before = func() { ifOpen(func(s *stream) { s.beforeFilterRemoval(c.Name) }) }
		}
		if mayLoseFilters || g.workarounds.On(workaround.InterestMoved) && (!assignedHere || isPaced(&c.Config)) {
			after = func() {
				if mayLoseFilters {
					ifOpen(func(s *stream) { s.resubscribe(c.Name) })
				}
				g.syncStandIns(name, c.Name)
			}
		}
		return before, after
	})
}
