package calls

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// cueConsumers has the Guard act around the assignments and removals of consumers.
func (g *Guard) cueConsumers(cues *seam.Cues) {
	meta := seam.MetaNode(g.srv)
	if meta == nil {
		return // the server stops
	}
	self := meta.ID()
	cues.Around(meta, func(c seam.NewConsumer) (before, after func()) {
		name := streamName{cmp.Or(c.Client.Service, c.Client.Account), c.Stream}
		here := slices.Contains(c.Group.Peers, self)
		ifOpen := func(f func(*stream)) {
			if s := g.watch(name); s != nil && s.opened.Load() {
				f(s)
			}
		}
		var listens bool
		switch {
		case !here || !c.Assigned():
		case skipsFirst(c.Config) && c.Config.Durable == "" && len(c.Group.Peers) == 1 && g.set.On(workaround.ConsumerStart):
			begin := c.ReserveStart()
			before = func() { ifOpen(func(s *stream) { s.chooseStart(c, begin) }) }
		case unfiltered(&c.Config) && g.set.On(workaround.PendingRefiltered):
			listens = true
			before = func() { ifOpen(func(s *stream) { s.dropFilters(c.Name) }) }
		}
		if listens || g.set.On(workaround.InterestMoved) && (!here || paces(&c.Config)) {
			after = func() {
				if listens {
					ifOpen(func(s *stream) { s.listen(c.Name) })
				}
				g.standIn(name, c.Name)
			}
		}
		return before, after
	})
}
