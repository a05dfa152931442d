package membershipd

import (
	"sync/atomic"

	"github.com/unibus/unibus/sut/membershipd/monitor"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// verdict answers the questions that the parts of a node have about its health.
type verdict struct {
	*monitor.Evaluator

	stopping atomic.Bool
}

func (v *verdict) ready() bool { return v.View().Ready }

func (v *verdict) serves() bool { return v.View().Serves }

func (v *verdict) leadsMeta() bool {
	f, ok := v.Facts()
	return ok && streams.LeadsMeta(f)
}

// announceStop makes the node unready for good.
func (v *verdict) announceStop() {
	v.stopping.Store(true)
	v.Kick()
}

// peersUp returns the other nodes, and whether each is up.
func (v *verdict) peersUp() map[string]bool {
	up := map[string]bool{}
	for _, p := range v.View().Peers {
		up[p.Name] = p.Current
	}
	return up
}
