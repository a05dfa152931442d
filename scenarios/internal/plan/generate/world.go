package generate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
)

// This file has the state that the actors (the generator's test clients) share, and their helpers for random choices.

// world is the state that the actors of a run share. Its streams are a cache of the server's replies, and may be
// stale or wrong after a timeout or a race. The cache only steers the choice of requests; the checker never sees it.
type world struct {
	env            *workload.Env
	version        string   // of nats-server
	features       []string // the options and kinds of operations that this run may use
	areas          []area   // one for each part of NATS, such as consumers
	actors         []*actor
	extraActors    []*actor // created by [actor.connect]
	systemActor    *actor   // connected to the system account; may be nil
	initialStreams int      // see [Generator.Streams]
	scripted       bool     // a [Player] is running, so the final audit adds no random writes or consumers

	idCounter        atomic.Uint64 // makes IDs and subjects unique
	retriesExhausted atomic.Bool   // see [actor.retry]
	peerRemoved      sync.Map      // names of the streams for which a peer removal was requested

	mu          sync.Mutex
	streams     []stream
	streamNames []string // names of all streams that may ever have existed
}

// stream is the cached configuration and state of a stream.
type stream struct {
	jetstream.StreamConfig
	firstSeq, lastSeq uint64   // the first and last sequence, as far as replies have shown them
	msgIDs            []string // the most recently used message IDs, newest first
	private           bool     // reserved for the area that created it; see [stream.isShared]
	keepForAudit      bool     // never deleted, so that the final read sees what became of its messages
}

func everyStream(stream) bool { return true }

// isShared reports whether the general operations, such as publishes, purges and option updates, may change the
// stream.
func (s stream) isShared() bool { return !s.private }

// takesPlainPublishes reports whether the stream is shared and is configured for ordinary publishes. It may be sealed.
func (s stream) takesPlainPublishes() bool {
	return s.isShared() && len(s.Subjects) > 0 && !s.AllowMsgCounter
}

func (s stream) deletable() bool { return s.isShared() && !s.keepForAudit }

func (s stream) writable() bool { return s.takesPlainPublishes() && !s.Sealed }

func newWorld(e *workload.Env, g *Generator) *world {
	w := &world{env: e, version: e.Cluster.Spec().Build.Version, features: g.Features, areas: areas(),
		initialStreams: g.Streams}
	if w.features == nil {
		w.features = featuresOfSeed(e.Seed, w.version)
	}
	w.features = withNeeded(w.features) // adds the features that these depend on
	return w
}

// featuresOfSeed picks the features for a workload that names none. A stored plan must keep the features that its
// seed had in release 0.7.0, so features added since then are removed. They come last in [Features], so they do not
// shift the random numbers that decide the older features.
func featuresOfSeed(seed uint64, version string) []string {
	drawn := PickFeatures(rand.New(rand.NewPCG(seed, workload.Hash(Target))), version)
	return slices.DeleteFunc(drawn, func(name string) bool { return name == churn })
}

// featureEnabled reports whether the run has a feature.
func (w *world) featureEnabled(feature string) bool { return slices.Contains(w.features, feature) }

// versionAtLeast reports whether the servers run the given nats-server release or a later one.
func (w *world) versionAtLeast(release string) bool {
	return Feature{Since: release}.SupportedBy(w.version)
}

// newName returns a name that is unique in the run: S1, S2 and so on for the prefix "S".
func (w *world) newName(prefix string) string {
	// Label returns the bare prefix the first time, and numbers it from 2 after that.
	if name := w.env.Label(prefix); name != prefix {
		return name
	}
	return prefix + "1"
}

func (w *world) allStreams() []stream {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.streams)
}

func (w *world) countStreams(fits func(stream) bool) int {
	return len(slices.DeleteFunc(w.allStreams(), func(s stream) bool { return !fits(s) }))
}

func (w *world) allStreamNames() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.streamNames)
}

func (w *world) cachedStream(name string) (stream, bool) {
	for _, s := range w.allStreams() {
		if s.Name == name {
			return s, true
		}
	}
	return stream{}, false
}

// cacheStream adds s to the cache, replacing any stream with the same name.
func (w *world) cacheStream(s stream) {
	w.uncacheStream(s.Name)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streams = append(w.streams, s)
	if !slices.Contains(w.streamNames, s.Name) {
		w.streamNames = append(w.streamNames, s.Name)
	}
}

func (w *world) uncacheStream(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streams = slices.DeleteFunc(w.streams, func(s stream) bool { return s.Name == name })
}

// changeCachedStream applies change to the named stream in the cache, if it is there.
func (w *world) changeCachedStream(name string, change func(*stream)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.streams {
		if w.streams[i].Name == name {
			change(&w.streams[i])
		}
	}
}

// uniqueID returns a string that is unique in the run and is a valid subject token.
func (a *actor) uniqueID() string { return fmt.Sprintf("%s-%d", a.client.Name, a.idCounter.Add(1)) }

// sometimesUse decides whether to apply a feature to one object or request. It returns true three times in four if the
// feature is enabled, and never otherwise.
func (a *actor) sometimesUse(feature string) bool { return a.featureEnabled(feature) && !a.oneIn(4) }

func (a *actor) oneIn(n int) bool { return a.rand.IntN(n) == 0 }

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

// oneOf returns a random element of values. Repeat a value to make it more likely.
func oneOf[T any](a *actor, values ...T) T { return pick(a.rand, values) }

// pickTarget picks an object to operate on. In a collision, where several actors operate on one object at once,
// a.collision is set and makes them all pick the same element from the same list.
func pickTarget[T any](a *actor, from []T) T {
	if a.collision != nil {
		return from[a.collision.index%len(from)]
	}
	return pick(a.rand, from)
}

// randomStream picks a cached stream for which fits returns true, or reports false if there is none. In a collision it
// prefers the collision's stream.
func (a *actor) randomStream(fits func(stream) bool) (stream, bool) {
	all := slices.DeleteFunc(a.allStreams(), func(s stream) bool { return !fits(s) })
	if len(all) == 0 {
		return stream{}, false
	}
	for _, s := range all {
		if a.collision != nil && s.Name == a.collision.stream {
			return s, true
		}
	}
	return pickTarget(a, all), true
}
