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

// world is what the actors of a run share. They believe what they were last told, so it may be wrong.
type world struct {
	env      *workload.Env
	version  string // of nats-server
	features []string
	areas    []area
	actors   []*actor
	guests   []*actor // see connect
	operator *actor   // in the system account; nil for none
	initial  int      // the number of streams at the start
	scripted bool     // the audit draws no writes and no consumers

	serial      atomic.Uint64 // of the last id
	gaveUp      atomic.Bool   // see insist
	peerRemoved sync.Map      // by the name of a stream

	mu      sync.Mutex
	streams []stream
	names   []string // of all streams that may ever have existed
}

// stream is what the actors believe about one.
type stream struct {
	jetstream.StreamConfig
	first, last uint64   // sequences
	ids         []string // of the newest messages
	private     bool     // only the area that created it changes its messages and options
	lasting     bool     // never deleted, so that the audit sees what became of its messages
}

func every(stream) bool { return true }

func (s stream) shared() bool { return !s.private }

// plain reports whether the stream takes ordinary messages.
func (s stream) plain() bool { return s.shared() && len(s.Subjects) > 0 && !s.AllowMsgCounter }

func (s stream) disposable() bool { return s.shared() && !s.lasting }

func (s stream) open() bool { return s.plain() && !s.Sealed }

func newWorld(e *workload.Env, g *Generator) *world {
	w := &world{env: e, version: e.Cluster.Spec().Build.Version, features: g.Features, areas: areas(),
		initial: g.Streams}
	if w.features == nil {
		w.features = featuresOfSeed(e.Seed, w.version)
	}
	w.features = withNeeded(w.features)
	return w
}

// featuresOfSeed draws the features of a workload that names none. A stored plan must keep the features that its seed
// had in release 0.7.0, so later features are left out. They come last in [Features], and shift no random number.
func featuresOfSeed(seed uint64, version string) []string {
	drawn := Draw(rand.New(rand.NewPCG(seed, workload.Hash(Target))), version)
	return slices.DeleteFunc(drawn, func(name string) bool { return name == churn })
}

// on reports whether the run uses a feature.
func (w *world) on(feature string) bool { return slices.Contains(w.features, feature) }

// since reports whether the servers are at least of a release.
func (w *world) since(release string) bool { return Feature{Since: release}.In(w.version) }

// newName returns S1, S2 and so on, given "S".
func (w *world) newName(prefix string) string {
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

func (w *world) count(fits func(stream) bool) int {
	return len(slices.DeleteFunc(w.allStreams(), func(s stream) bool { return !fits(s) }))
}

func (w *world) everyName() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.names)
}

func (w *world) stream(name string) (stream, bool) {
	for _, s := range w.allStreams() {
		if s.Name == name {
			return s, true
		}
	}
	return stream{}, false
}

// remember adds a stream, in the place of one with the same name.
func (w *world) remember(s stream) {
	w.forget(s.Name)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.streams = append(w.streams, s); !slices.Contains(w.names, s.Name) {
		w.names = append(w.names, s.Name)
	}
}

func (w *world) forget(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.streams = slices.DeleteFunc(w.streams, func(s stream) bool { return s.Name == name })
}

// learn changes the belief about a stream.
func (w *world) learn(name string, change func(*stream)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.streams {
		if w.streams[i].Name == name {
			change(&w.streams[i])
		}
	}
}

// id returns a word that is unique in the run.
func (a *actor) id() string { return fmt.Sprintf("%s-%d", a.client.Name, a.serial.Add(1)) }

// uses decides whether one object or request gets a feature. Most do, if the run has it.
func (a *actor) uses(feature string) bool { return a.on(feature) && !a.oneIn(4) }

func (a *actor) oneIn(n int) bool { return a.rand.IntN(n) == 0 }

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func among[T any](a *actor, values ...T) T { return pick(a.rand, values) }

// choose picks an object to work on. All actors of a collision pick the same.
func choose[T any](a *actor, from []T) T {
	if a.focus != nil {
		return from[a.focus.index%len(from)]
	}
	return pick(a.rand, from)
}

// anyStream picks one of the streams that fit.
func (a *actor) anyStream(fits func(stream) bool) (stream, bool) {
	all := slices.DeleteFunc(a.allStreams(), func(s stream) bool { return !fits(s) })
	if len(all) == 0 {
		return stream{}, false
	}
	for _, s := range all {
		if a.focus != nil && s.Name == a.focus.stream {
			return s, true
		}
	}
	return choose(a, all), true
}
