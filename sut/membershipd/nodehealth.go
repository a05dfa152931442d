package membershipd

import (
	"sync/atomic"

	"github.com/unibus/unibus/sut/membershipd/internal/monitor"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// nodeHealth gives the parts of a node access to its latest health evaluation.
type nodeHealth struct {
	*monitor.Evaluator

	stopping atomic.Bool
}

func (v *nodeHealth) ready() bool { return v.View().Ready }

// isServing reports whether the node is ready, or lacks only disk space or some stream and consumer replicas.
func (v *nodeHealth) isServing() bool { return v.View().Serves }

// leadsMeta reports whether this node is the JetStream meta leader.
func (v *nodeHealth) leadsMeta() bool {
	f, ok := v.Facts()
	return ok && streams.LeadsMeta(f)
}

// markStopping permanently marks the node as not ready.
func (v *nodeHealth) markStopping() {
	v.stopping.Store(true)
	v.Kick()
}

// peersUp maps the name of each other node to whether it is up.
func (v *nodeHealth) peersUp() map[string]bool {
	up := map[string]bool{}
	for _, p := range v.View().Peers {
		up[p.Name] = p.Current
	}
	return up
}
