package generate

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
)

// world is what the actors of a run share. They believe what they were last told, so it may be wrong.
type world struct {
	env      *workload.Env
	version  string // of nats-server
	features []string
	areas    []area
	actors   []*actor

	mu      sync.Mutex
	streams []stream
}

// stream is what the actors believe about one.
type stream struct {
	jetstream.StreamConfig
	last uint64 // sequence
}

func newWorld(e *workload.Env, g *Generator) *world {
	w := &world{env: e, version: e.Cluster.Spec().Build.Version, features: g.Features, areas: areas()}
	if w.features == nil {
		w.features = Draw(rand.New(rand.NewPCG(e.Seed, workload.Hash(Target))), w.version)
	}
	w.features = withNeeded(w.features)
	return w
}

// on reports whether the run uses a feature.
func (w *world) on(feature string) bool { return slices.Contains(w.features, feature) }

// anyStream picks one of the streams that fit.
func (a *actor) anyStream(fits func(stream) bool) (stream, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(a.streams), func(s stream) bool { return !fits(s) })
	if len(all) == 0 {
		return stream{}, false
	}
	return pick(a.rand, all), true
}
