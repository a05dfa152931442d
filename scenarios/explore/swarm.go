package explore

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// This file picks the random configuration (the recipe) of each cluster. It follows swarm testing: a cluster
// gets only a small subset of the workloads, features and faults, because with everything enabled the frequent
// behaviour would crowd out the rare.
//
// The order and number of calls to the random source determine which cluster a seed produces. That includes
// calls in conditions that short-circuit.

const (
	// generatedPercent is the share of clusters that run the jetstream workload (the "generator" of random
	// requests) when other workloads are enabled too. On membershipd, which has additional workloads, the share
	// is a third of this.
	generatedPercent = 80

	// longPercent is the share of the generator's clusters that get a long fault phase. For other workloads the
	// share is half of this, because their clients do not slow down in a long run.
	longPercent = 50

	oneDownPercent = 40 // share of eligible clusters that get [simulated.Variant.OneDown]
	fewPercent     = 60 // share of clusters that are limited to a few kinds of faults
	// calmPercent is the share of the generator's clusters that get no faults. The model is strictest there.
	calmPercent     = 8
	corruptsPercent = 5 // share of eligible clusters that get [Start.Corrupts]

	lockPausesPercent = 50 // share of clusters that get [Start.LockPauses]
	themePercent      = 60 // share of the generator's clusters that get a [Start.Theme]

	// workloadsAtOnce limits the fixed workloads of a cluster. With few workloads, runs are faster, and a crash
	// at the n-th write hits each workload more often.
	workloadsAtOnce = 2

	// NoSettings is the name in Options.Settings that leaves the configuration as it is.
	NoSettings = "none"
)

// membership are the actions that change the peers of Raft groups.
var membership = []string{"peer-remove", "add-node", "move-stream"}

// singleReplicaFeatures are the generator's features with streams or consumers that have one replica.
var singleReplicaFeatures = []string{"replicas", "scale", "persist_async", "consumer_replicas", "consumer_scale",
	"ephemeral", "churn"}

// A recipe is a cluster's [Start], plus the parameters for generating the faults of its runs.
type recipe struct {
	Start
	Verbs []string `json:"verbs,omitempty"` // nil for all
	Gap   Offset   `json:"gap,omitempty"`   // the mean time between two faults; 0 lets each run draw it
	Calm  bool     `json:"calm,omitempty"`  // no faults at all
}

// A swarm generates recipes.
type swarm struct {
	Setup
	opts   Options
	deck   []string // workloads not yet used in the current round
	themes []string // themes not yet used in the current round

	drawable []string // cache for [swarm.admits]
}

func (s *swarm) draw(seed uint64) recipe {
	rng := rand.New(rand.NewPCG(seed, 1))
	r := recipe{Start: Start{Seed: seed, Workloads: s.drawWorkloads(rng)}}
	for _, part := range s.parts() {
		part(rng, &r)
	}
	return r
}

// parts returns the functions that each fill in one part of a recipe. A part may depend on earlier parts.
func (s *swarm) parts() []func(*rand.Rand, *recipe) {
	return []func(*rand.Rand, *recipe){s.drawTopology, s.drawSettings, s.drawStage, s.drawFeatures, drawRate,
		s.drawFaults, drawLockPauses}
}

// drawWorkloads picks either the generator or a few fixed workloads. It takes the fixed workloads from a
// shuffled deck, so that all are used before any repeats.
func (s *swarm) drawWorkloads(rng *rand.Rand) (names []string) {
	written, percent := without(s.opts.Workloads, load.JetStream), generatedPercent
	if s.job.Build.Kind.Server().HasControlAPI() {
		percent /= 3
	}
	if len(written) < len(s.opts.Workloads) && (len(written) == 0 || draws(rng, percent)) {
		return []string{load.JetStream}
	}
	if len(s.deck) == 0 {
		s.deck = shuffled(rng, written)
	}
	n := min(workloadsAtOnce, len(s.deck))
	names, s.deck = slices.Clone(s.deck[:n]), s.deck[n:]
	return names
}

// topologies returns the topologies that the target supports and opts allows, or nil if the target fixes its
// own.
func (s Setup) topologies(opts Options) []variant.Shape {
	if s.Nodes != 0 || s.Experiment != "" {
		return nil
	}
	kind := s.job.Build.Kind
	return slices.DeleteFunc(variant.Shapes(), func(t variant.Shape) bool {
		return len(t.Members()) < kind.Server().MinNodes() || launch.Supports(kind, t.Topology) != nil ||
			len(opts.Topologies) > 0 && !slices.Contains(opts.Topologies, t.Name)
	})
}

func (s *swarm) drawTopology(rng *rand.Rand, r *recipe) {
	var deck []string
	for _, t := range s.topologies(s.opts) {
		// Only the generator has clients in all clusters, and streams of any size.
		suits := r.usesGenerator() || len(t.Clusters) == 1 && len(t.Members()) > 1
		if r.Topology = t.Name; (suits || len(s.opts.Topologies) > 0) && s.hasFaults(r.Start) {
			deck = append(deck, slices.Repeat([]string{t.Name}, t.Weight)...)
		}
	}
	if r.Topology = ""; len(deck) == 0 {
		deck = s.opts.Topologies
	}
	if len(deck) > 0 {
		r.Topology = pick(rng, deck)
	}
	if r.Topology == variant.UsualTopology {
		r.Topology = ""
	}
}

// settings returns the server settings that the target supports and opts allows.
func (s Setup) settings(opts Options) []variant.Setting {
	if s.Experiment != "" || s.job.Build.Kind.Server().HasControlAPI() {
		return nil
	}
	return slices.DeleteFunc(variant.Settings(), func(x variant.Setting) bool {
		inRelease := generate.Feature{Since: x.Since}.SupportedBy(s.release())
		overridesSync := x.Group == variant.PeriodicSync && s.Sync != ""
		allowed := len(opts.Settings) == 0 || slices.Contains(opts.Settings, x.Name)
		return !inRelease || overridesSync || !allowed
	})
}

func (s *swarm) drawSettings(rng *rand.Rand, r *recipe) {
	r.Settings = nil
	has := map[variant.Need]bool{variant.Nothing: true, variant.Routes: len(s.layout(r.Start).Members()) > 1,
		variant.Generator: r.usesGenerator()}
	for _, x := range s.settings(s.opts) {
		wanted := len(s.opts.Settings) > 0 || draws(rng, x.Percent)
		if before := r.Settings; wanted && has[x.Needs] && !variant.HasGroup(r.Variant, x.Group) {
			if r.Settings = append(r.Settings, x.Name); len(s.opts.Settings) == 0 && !s.hasFaults(r.Start) {
				r.Settings = before
			}
		}
	}
}

// features returns the generator features that the target supports and opts allows.
func (s Setup) features(opts Options) (names []string) {
	for _, f := range generate.Features() {
		if f.SupportedBy(s.release()) && (len(opts.Features) == 0 || slices.Contains(opts.Features, f.Name)) {
			names = append(names, f.Name)
		}
	}
	return names
}

func (s *swarm) drawFeatures(rng *rand.Rand, r *recipe) {
	if !r.usesGenerator() {
		return
	}
	r.Clients, r.Streams = 2+rng.IntN(5), 1+rng.IntN(3)
	all := s.features(s.opts)
	if r.Features = all; len(s.opts.Features) > 0 || len(all) == 0 {
		return
	}
	drawn := generate.PickFeatures(rng, s.release())
	if draws(rng, themePercent) {
		if len(s.themes) == 0 {
			s.themes = shuffled(rng, all)
		}
		r.Theme, s.themes, r.Streams = s.themes[0], s.themes[1:], 1+rng.IntN(2)
		drawn = generate.PickRelatedFeatures(rng, r.Theme, s.release())
	}
	if t := s.layout(r.Start); len(t.Clusters) > 1 {
		drawn = append(drawn, "core", "queue_groups")
	} else if len(t.Members()) > cluster.DefaultSize && r.Theme == "" && draws(rng, 50) {
		drawn = without(drawn, singleReplicaFeatures...) // so that a node can be removed
	}
	if slices.Contains(r.Settings, variant.SecondAccount) {
		drawn = append(drawn, "imports")
	}
	if r.Features = among(all, drawn); len(r.Features) == 0 { // given none, the generator would pick its own
		r.Features = []string{pick(rng, all)}
	}
}

// drawRate picks a total number of operations and spreads it over the run. Operations dominate the cost of a
// run, so a long run gets a lower rate.
func drawRate(rng *rand.Rand, r *recipe) {
	if r.usesGenerator() {
		operations := pick(rng, []float64{100, 200, 200, 400})
		seconds := (time.Duration(r.FaultsFor) + guest.TrafficFor).Seconds()
		r.Rate = math.Round(operations / float64(max(1, r.Clients)) / seconds / simulated.Density)
	}
}

func (s *swarm) drawStage(rng *rand.Rand, r *recipe) {
	stages := s.opts.Stages
	// A node can stay down outside the fault phase only if a majority remains. The membershipd-only
	// workloads expect all nodes to be running then.
	canSpareNode := len(s.layout(r.Start).Clusters[0].Members()) >= cluster.DefaultSize &&
		!slices.ContainsFunc(r.definitions(), func(d load.Definition) bool { return !d.RunsOn(cluster.NATSServer) })
	if others := without(stages, Lagging); !canSpareNode && len(others) > 0 {
		stages = others
	}
	r.Stage, r.FaultsFor = pick(rng, stages), s.shortFaults()
	r.OneDown = canSpareNode && r.Stage != FirstStart && len(among(r.Workloads, guest.Steady)) > 0 &&
		draws(rng, oneDownPercent)
	if len(s.layout(r.Start).Members()) > 1 && draws(rng, longPercent) && (r.usesGenerator() || draws(rng, 50)) {
		r.FaultsFor = Offset(guest.LongFaults)
		if r.usesGenerator() && draws(rng, 50) { // time for a chain of elections, at the same number of operations
			r.FaultsFor = Offset(maxFaultsFor)
		}
	}
	if s.hasApp() { // a client gives up only in a long outage
		r.FaultsFor = Offset(pick(rng, []time.Duration{guest.ShortFaults, guest.LongFaults, guest.LongFaults, maxFaultsFor}))
	}
	for _, d := range r.definitions() {
		r.FaultsFor = max(r.FaultsFor, Offset(d.Outage))
	}
	r.FaultsFor = cmp.Or(Offset(s.opts.FaultsFor), r.FaultsFor)
}

func (s *swarm) drawFaults(rng *rand.Rand, r *recipe) {
	r.Verbs, r.Gap, r.Calm, r.Corrupts = nil, 0, false, false
	if r.usesGenerator() && !s.opts.namesVerbs && r.Stage != FirstStart {
		r.Calm = draws(rng, calmPercent)
	}
	if r.Calm {
		return
	}
	if s.mayCorrupt() {
		drawn := draws(rng, corruptsPercent)
		r.Corrupts = drawn && r.Stage != FirstStart || !s.hasFaults(r.Start)
	}
	if r.Corrupts {
		r.Verbs, r.Gap = []string{"damage"}, Offset(time.Second)
		return
	}
	sp := s.space(r.Start, s.opts)
	changes := among(membership, sp.UsableVerbs())
	if len(changes) == 0 && !draws(rng, fewPercent) {
		return
	}
	r.Verbs = sp.PickVerbs(rng, 2+rng.IntN(4))
	if len(changes) > 0 { // clusters that allow membership changes exist to test them
		r.Verbs = append(without(r.Verbs, changes...), changes...)
	}
	const shortestGap, longestGap = 300 * time.Millisecond, 3 * time.Second
	r.Gap = Offset((shortestGap + time.Duration(rng.Int64N(int64(longestGap-shortestGap)))).Round(time.Millisecond))
}

// drawLockPauses picks the lock pause strategy. Fixed workloads only get Yield, which takes no virtual time,
// because some of their claims have deadlines that only a fault extends.
func drawLockPauses(rng *rand.Rand, r *recipe) {
	switch {
	case !draws(rng, lockPausesPercent):
		r.LockPauses = ""
	case slices.Equal(r.Workloads, []string{load.JetStream}):
		r.LockPauses = pick(rng, simulation.PauseStrategies())
	default:
		r.LockPauses = simulation.Yield
	}
}

// hasFaults reports whether at least one of the enabled faults is possible in a cluster with this start.
func (s *swarm) hasFaults(start Start) bool {
	sp := s.space(start, s.opts)
	return slices.ContainsFunc(sp.Verbs, func(verb string) bool {
		sp.Verbs = []string{verb}
		return sp.Check() == nil
	})
}

// spaceOf returns the planner's space for the runs of r.
func (s *swarm) spaceOf(r recipe) planner.Space {
	sp := s.space(r.Start, s.opts)
	if r.Calm && !s.opts.namesVerbs {
		sp.Verbs = nil
	}
	sp.OnlyVerbs, sp.Gap = among(r.Verbs, sp.UsableVerbs()), time.Duration(r.Gap)
	return sp
}

// survives reports whether the server promises to survive one kind of fault in a cluster with this start. The
// planner decides which combinations of faults are survivable.
func (s Setup) survives(start Start, verb string) bool {
	d, _ := faults.Lookup(verb)
	server := s.job.Build.Kind.Server()
	// A node with lost data or a wrong clock is harmless only if healthy replicas can outvote it. They may not:
	// the generator creates single replicas and short expiry times, and a lagging node cannot outvote another.
	canOutvote := !start.usesGenerator() && start.Stage != Lagging
	switch {
	case verb == "damage" && start.Corrupts:
		return true
	case verb == "wrong-disk":
		return canOutvote && server.Promises(cluster.RefusesForeignStore)
	case d.Has(faults.LosesData):
		return canOutvote && server.Promises(cluster.RepairsStore) && !start.OneDown
	case d.Has(faults.MovesClock):
		return canOutvote
	case treats(verb, needsSync), planner.Traits(engine.StepSpec{Verb: verb}).Has(history.FaultLosesUnsynced):
		return !variant.HasGroup(start.Variant, variant.PeriodicSync)
	case slices.Contains(membership, verb):
		return !start.OneDown // a group that is changing may need all its peers
	}
	return true
}

// corruptible reports whether a start may have [Start.Corrupts].
func (s Setup) corruptible() bool {
	return s.Experiment == "" && !s.job.Build.Kind.Server().Promises(cluster.RepairsStore)
}

// mayCorrupt reports whether the target and the options allow [Start.Corrupts].
func (s *swarm) mayCorrupt() bool { return s.corruptible() && slices.Contains(s.opts.Verbs, "damage") }

// keepPanicsAndHangs drops all failures except panics and hangs. In a run with [Start.Corrupts] the server
// promises nothing else.
func (r *Result) keepPanicsAndHangs() {
	r.Failed = slices.DeleteFunc(r.Failed, func(f Failure) bool {
		return f.Claim != engine.ExitsClaim || f.Code == check.CodeExited
	})
	r.Claims, r.Open = []string{engine.ExitsClaim}, nil
	r.notExamined = []string{"After damage to the files of plain nats-server: all but panics and hangs."}
}

// hasSingleReplicas reports whether the generator may create a stream or consumer with only one replica.
func (s Start) hasSingleReplicas() bool {
	return s.usesGenerator() && (len(s.Features) == 0 || len(among(s.Features, singleReplicaFeatures)) > 0)
}

// usesGenerator reports whether the cluster runs the generator, which is the jetstream workload.
func (s Start) usesGenerator() bool { return slices.Contains(s.Workloads, load.JetStream) }

func (s Start) definitions() (all []load.Definition) {
	for _, name := range s.Workloads {
		d, _ := load.Lookup(name)
		all = append(all, d)
	}
	return all
}

// variety lists the topologies, themes, settings and features that clusters can get, in the format of
// [Summary.NotTried].
func (s Setup) variety(opts Options) (names []string) {
	for _, t := range s.topologies(opts) {
		names = append(names, "topology "+t.Name)
	}
	var v simulated.Variant
	for _, x := range s.settings(opts) {
		v.Settings = append(v.Settings, x.Name)
	}
	if slices.Contains(opts.Workloads, load.JetStream) {
		v.Features = s.features(opts)
		for i := 0; i < len(v.Features) && len(opts.Features) == 0; i++ {
			names = append(names, "theme "+v.Features[i])
		}
	}
	return append(names, varietyOf(v)[1:]...)
}

// varietyOf lists a variant's topology, settings and features. The topology is always the first element.
func varietyOf(v simulated.Variant) []string {
	names := []string{"topology " + cmp.Or(v.Topology, variant.UsualTopology)}
	for _, name := range v.Settings {
		names = append(names, "setting "+name)
	}
	for _, name := range v.Features {
		names = append(names, "feature "+name)
	}
	return names
}

// draws returns true in the given percentage of calls.
func draws(rng *rand.Rand, percent int) bool { return rng.IntN(100) < percent }

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func shuffled[T any](rng *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func without(names []string, gone ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(gone, name) })
}
