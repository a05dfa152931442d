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
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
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
//
// "The generator" is the jetstream workload, which sends random requests; its features are the stream options and
// operations that it may use. All other workloads are "fixed". A verb is the name of a fault or an operator action.
//
// A [Start] describes a cluster and its workloads at the moment when the faults begin. Its stage is the cluster's state
// then: at [FirstStart] the nodes have empty disks and no clients yet, and at [Lagging] a node returns that must catch
// up from snapshots. With OneDown, a node is stopped after the faults, and the others must take writes without it. With
// Corrupts, faults damage files that the server does not promise to repair.

const (
	// generatedPercent is the share of clusters that run the jetstream workload (the "generator" of random
	// requests) when other workloads are enabled too. On membershipd, which has additional workloads, the share
	// is a third of this.
	generatedPercent = 80

	// longPhasePercent is the share of the generator's clusters that get a long fault phase. For other workloads the
	// share is half of this, because their clients do not slow down in a long run.
	longPhasePercent = 50

	oneDownPercent   = 40 // share of eligible clusters that get [simulated.Variant.OneDown]
	fewFaultsPercent = 60 // share of clusters that are limited to a few kinds of faults
	// noFaultsPercent is the share of the generator's clusters that get no faults. The checks are strictest there.
	noFaultsPercent = 8
	corruptsPercent = 5 // share of eligible clusters that get [Start.Corrupts]

	lockPausesPercent = 50 // share of clusters that get [Start.LockPauses]
	themePercent      = 60 // share of the generator's clusters that get a [Start.Theme]

	// maxFixedWorkloads limits the fixed workloads of a cluster. With few workloads, runs are faster, and a crash
	// at the n-th write hits each workload more often.
	maxFixedWorkloads = 2

	// NoSettings is the name in Options.Settings that leaves the configuration as it is.
	NoSettings = "none"
)

// membershipVerbs are the actions that change the peers of Raft groups.
var membershipVerbs = []string{"peer-remove", "add-node", "move-stream"}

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
	Setup                    // the build or experiment under test
	opts            Options  // the user's restrictions; an empty list allows everything
	unusedWorkloads []string // workloads not yet used in the current round
	unusedThemes    []string // themes not yet used in the current round

	drawable []string // cache for [swarm.couldGenerate]
}

func (s *swarm) draw(seed uint64) recipe {
	rng := rand.New(rand.NewPCG(seed, recipeSequence))
	r := recipe{Start: Start{Seed: seed, Workloads: s.drawWorkloads(rng)}}
	for _, part := range s.recipeDrawers() {
		part(rng, &r)
	}
	return r
}

// recipeDrawers returns the functions that each fill in one part of a recipe. A part may depend on earlier parts.
func (s *swarm) recipeDrawers() []func(*rand.Rand, *recipe) {
	return []func(*rand.Rand, *recipe){s.drawTopology, s.drawSettings, s.drawStage, s.drawFeatures, drawRate,
		s.drawFaults, drawLockPauses}
}

// drawWorkloads picks either the generator or a few fixed workloads. It takes the fixed workloads from a
// shuffled deck, so that all are used before any repeats.
func (s *swarm) drawWorkloads(rng *rand.Rand) (names []string) {
	fixed := without(s.opts.Workloads, load.JetStream)
	percent := generatedPercent
	if s.job.Build.Kind.Server().HasControlAPI() { // membershipd
		percent /= 3
	}
	generatorEnabled := len(fixed) < len(s.opts.Workloads)
	if generatorEnabled && (len(fixed) == 0 || withChance(rng, percent)) {
		return []string{load.JetStream}
	}
	if len(s.unusedWorkloads) == 0 {
		s.unusedWorkloads = shuffled(rng, fixed)
	}
	n := min(maxFixedWorkloads, len(s.unusedWorkloads))
	names, s.unusedWorkloads = slices.Clone(s.unusedWorkloads[:n]), s.unusedWorkloads[n:]
	return names
}

// topologies returns the topologies that the build supports and opts allows. It returns nil if the number of nodes or
// an experiment file fixes the topology.
func (s Setup) topologies(opts Options) []variant.NamedTopology {
	if s.Nodes != 0 || s.Experiment != "" {
		return nil
	}
	kind := s.job.Build.Kind
	return slices.DeleteFunc(variant.Topologies(), func(t variant.NamedTopology) bool {
		unsupported := len(t.Members()) < kind.Server().MinNodes() || launch.Supports(kind, t.Topology) != nil
		excluded := len(opts.Topologies) > 0 && !slices.Contains(opts.Topologies, t.Name)
		return unsupported || excluded
	})
}

// drawTopology picks a topology by weight, among those that suit the workloads and allow some fault.
func (s *swarm) drawTopology(rng *rand.Rand, r *recipe) {
	var deck []string
	for _, t := range s.topologies(s.opts) {
		// Only the generator has clients in all clusters, and streams of any size.
		oneReplicatedCluster := len(t.Clusters) == 1 && len(t.Members()) > 1
		suitsWorkloads := r.usesGenerator() || oneReplicatedCluster
		namedByUser := len(s.opts.Topologies) > 0
		r.Topology = t.Name // tentatively, for hasFaults
		if (suitsWorkloads || namedByUser) && s.hasFaults(r.Start) {
			deck = append(deck, slices.Repeat([]string{t.Name}, t.Weight)...)
		}
	}
	r.Topology = ""
	if len(deck) == 0 {
		deck = s.opts.Topologies
	}
	if len(deck) > 0 {
		r.Topology = pick(rng, deck)
	}
	// A recipe spells the default topology as "".
	if r.Topology == variant.DefaultTopology {
		r.Topology = ""
	}
}

// settings returns the server settings that the build supports and opts allows.
func (s Setup) settings(opts Options) []variant.Setting {
	// Only plain nats-server gets random settings; membershipd is the server with a control API.
	if s.Experiment != "" || s.job.Build.Kind.Server().HasControlAPI() {
		return nil
	}
	return slices.DeleteFunc(variant.Settings(), func(x variant.Setting) bool {
		inRelease := generate.Feature{Since: x.Since}.SupportedBy(s.oldestRelease())
		overridesSync := x.Group == variant.PeriodicSync && s.Sync != ""
		allowed := len(opts.Settings) == 0 || slices.Contains(opts.Settings, x.Name)
		return !inRelease || overridesSync || !allowed
	})
}

// drawSettings picks server settings, at most one of each group. Settings that the user named are not left to
// chance. A random setting is taken back if it would leave no possible fault.
func (s *swarm) drawSettings(rng *rand.Rand, r *recipe) {
	r.Settings = nil
	has := map[variant.Need]bool{variant.Nothing: true, variant.Routes: len(s.layout(r.Start).Members()) > 1,
		variant.NeedsGenerator: r.usesGenerator()}
	for _, x := range s.settings(s.opts) {
		wanted := len(s.opts.Settings) > 0 || withChance(rng, x.Percent)
		if !wanted || !has[x.Needs] || variant.HasGroup(r.Variant, x.Group) {
			continue
		}
		before := r.Settings
		r.Settings = append(r.Settings, x.Name)
		if len(s.opts.Settings) == 0 && !s.hasFaults(r.Start) {
			r.Settings = before
		}
	}
}

// features returns the generator features that the build supports and opts allows.
func (s Setup) features(opts Options) (names []string) {
	for _, f := range generate.Features() {
		if f.SupportedBy(s.oldestRelease()) && (len(opts.Features) == 0 || slices.Contains(opts.Features, f.Name)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// drawFeatures picks the generator's clients, streams and features. Some clusters get a theme: one feature, taken
// in turn, together with features that suit it.
func (s *swarm) drawFeatures(rng *rand.Rand, r *recipe) {
	if !r.usesGenerator() {
		return
	}
	r.Clients = 2 + rng.IntN(5)
	r.Streams = 1 + rng.IntN(3)
	all := s.features(s.opts)
	r.Features = all
	if len(s.opts.Features) > 0 || len(all) == 0 {
		return
	}
	drawn := generate.PickFeatures(rng, s.oldestRelease())
	if withChance(rng, themePercent) {
		if len(s.unusedThemes) == 0 {
			s.unusedThemes = shuffled(rng, all)
		}
		r.Theme = s.unusedThemes[0]
		s.unusedThemes = s.unusedThemes[1:]
		r.Streams = 1 + rng.IntN(2)
		drawn = generate.PickRelatedFeatures(rng, r.Theme, s.oldestRelease())
	}
	if t := s.layout(r.Start); len(t.Clusters) > 1 {
		drawn = append(drawn, "core", "queue_groups")
	} else if len(t.Members()) > cluster.DefaultSize && r.Theme == "" && withChance(rng, 50) {
		drawn = without(drawn, singleReplicaFeatures...) // so that a node can be removed
	}
	if slices.Contains(r.Settings, variant.SecondAccount) {
		drawn = append(drawn, "imports")
	}
	if r.Features = intersectNames(all, drawn); len(r.Features) == 0 { // given none, the generator would pick its own
		r.Features = []string{pick(rng, all)}
	}
}

// drawRate picks a total number of operations and spreads it over the run. Operations dominate the cost of a
// run, so a long run gets a lower rate.
func drawRate(rng *rand.Rand, r *recipe) {
	if r.usesGenerator() {
		operations := pick(rng, []float64{100, 200, 200, 400})
		seconds := (time.Duration(r.FaultsFor) + guest.TrafficDuration).Seconds()
		r.Rate = math.Round(operations / float64(max(1, r.Clients)) / seconds / simulated.Density)
	}
}

// drawStage picks the stage, the length of the fault phase, and whether the recovery is tested with one node down.
func (s *swarm) drawStage(rng *rand.Rand, r *recipe) {
	stages := s.opts.Stages
	// A node can stay down outside the fault phase only if a majority remains. The membershipd-only
	// workloads expect all nodes to be running then.
	canSpareNode := len(s.layout(r.Start).Clusters[0].Members()) >= cluster.DefaultSize &&
		!slices.ContainsFunc(r.definitions(), func(d load.Definition) bool { return !d.RunsOn(cluster.NATSServer) })
	if others := without(stages, Lagging); !canSpareNode && len(others) > 0 {
		stages = others
	}
	r.Stage = pick(rng, stages)
	hasSteadyWorkload := len(intersectNames(r.Workloads, guest.SteadyWorkloads)) > 0
	canTestOneDown := canSpareNode && r.Stage != FirstStart && hasSteadyWorkload
	r.OneDown = canTestOneDown && withChance(rng, oneDownPercent)
	r.FaultsFor = s.drawFaultPhase(rng, r.Start)
}

// drawFaultPhase picks the length of the fault phase. Each rule overrides the earlier ones, which have still consumed
// their random numbers.
func (s *swarm) drawFaultPhase(rng *rand.Rand, start Start) Offset {
	length := s.shortFaultPhase()
	if len(s.layout(start).Members()) > 1 && withChance(rng, longPhasePercent) {
		heads := withChance(rng, 50)
		switch {
		case start.usesGenerator() && heads:
			length = Offset(maxFaultsFor) // time for a chain of elections, at the same number of operations
		case start.usesGenerator(), heads:
			length = Offset(guest.LongFaultPhase)
		}
	}
	if s.hasApp() { // a client gives up only in a long outage
		length = Offset(pick(rng,
			[]time.Duration{guest.ShortFaultPhase, guest.LongFaultPhase, guest.LongFaultPhase, maxFaultsFor}))
	}
	for _, d := range start.definitions() {
		length = max(length, Offset(d.Outage)) // a workload may need a longer fault phase
	}
	return cmp.Or(Offset(s.opts.FaultsFor), length)
}

// drawFaults picks the kinds of faults for the cluster's runs: none, only file damage, a few, or all.
func (s *swarm) drawFaults(rng *rand.Rand, r *recipe) {
	r.Verbs = nil
	r.Gap = 0
	r.Calm = false
	r.Corrupts = false
	// If the user has named the faults, every run must have some of them.
	if r.usesGenerator() && !s.opts.userChoseVerbs && r.Stage != FirstStart {
		r.Calm = withChance(rng, noFaultsPercent)
	}
	if r.Calm {
		return
	}
	if s.mayCorrupt() {
		drawn := withChance(rng, corruptsPercent)
		r.Corrupts = (drawn && r.Stage != FirstStart) || !s.hasFaults(r.Start) // or damage is the only fault left
	}
	if r.Corrupts {
		r.Verbs = []string{"damage"}
		r.Gap = Offset(time.Second)
		return
	}
	sp := s.plannerSpace(r.Start, s.opts)
	membershipChanges := intersectNames(membershipVerbs, sp.UsableVerbs())
	if len(membershipChanges) == 0 && !withChance(rng, fewFaultsPercent) {
		return // nil Verbs allows all faults
	}
	r.Verbs = sp.PickVerbs(rng, 2+rng.IntN(4))
	if len(membershipChanges) > 0 { // clusters that allow membership changes exist to test them
		r.Verbs = append(without(r.Verbs, membershipChanges...), membershipChanges...)
	}
	const shortestGap, longestGap = 300 * time.Millisecond, 3 * time.Second
	r.Gap = Offset((shortestGap + time.Duration(rng.Int64N(int64(longestGap-shortestGap)))).Round(time.Millisecond))
}

// drawLockPauses picks the lock pause strategy. Fixed workloads only get Yield, which takes no virtual time,
// because some of their claims have deadlines that only a fault extends.
func drawLockPauses(rng *rand.Rand, r *recipe) {
	switch {
	case !withChance(rng, lockPausesPercent):
		r.LockPauses = ""
	case slices.Equal(r.Workloads, []string{load.JetStream}):
		r.LockPauses = pick(rng, simulation.PauseStrategies())
	default:
		r.LockPauses = simulation.Yield
	}
}

// hasFaults reports whether at least one of the enabled faults is possible in a cluster with this start.
func (s *swarm) hasFaults(start Start) bool {
	sp := s.plannerSpace(start, s.opts)
	return slices.ContainsFunc(sp.Verbs, func(verb string) bool {
		sp.Verbs = []string{verb}
		return sp.Check() == nil
	})
}

// spaceOf returns the planner's space for the runs of r.
func (s *swarm) spaceOf(r recipe) planner.Space {
	sp := s.plannerSpace(r.Start, s.opts)
	if r.Calm && !s.opts.userChoseVerbs {
		sp.Verbs = nil
	}
	sp.OnlyVerbs = intersectNames(r.Verbs, sp.UsableVerbs())
	sp.Gap = time.Duration(r.Gap)
	return sp
}

// promisesToSurvive reports whether the server promises to survive one kind of fault in a cluster with this start. The
// planner decides which combinations of faults are survivable.
func (s Setup) promisesToSurvive(start Start, verb string) bool {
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
	case hasTreatment(verb, needsSync), planner.Traits(engine.StepSpec{Verb: verb}).Has(history.FaultLosesUnsynced):
		return !variant.HasGroup(start.Variant, variant.PeriodicSync)
	case slices.Contains(membershipVerbs, verb):
		return !start.OneDown // a group that is changing may need all its peers
	}
	return true
}

// corruptible reports whether a start may have [Start.Corrupts].
func (s Setup) corruptible() bool {
	return s.Experiment == "" && !s.job.Build.Kind.Server().Promises(cluster.RepairsStore)
}

// mayCorrupt reports whether the setup and the options allow [Start.Corrupts].
func (s *swarm) mayCorrupt() bool { return s.corruptible() && slices.Contains(s.opts.Verbs, "damage") }

// keepPanicsAndHangs drops all failures except panics and hangs. In a run with [Start.Corrupts] the server
// promises nothing else.
func (r *Result) keepPanicsAndHangs() {
	r.Failed = slices.DeleteFunc(r.Failed, func(f Failure) bool {
		// An ordinary exit with an error is an acceptable response to damaged files.
		return f.Claim != engine.ExitsClaim || f.Code == check.CodeExited
	})
	r.Claims = []string{engine.ExitsClaim}
	r.Open = nil
	r.notExamined = []string{"After damage to the files of plain nats-server: all but panics and hangs."}
}

// hasSingleReplicas reports whether the generator may create a stream or consumer with only one replica.
func (s Start) hasSingleReplicas() bool {
	return s.usesGenerator() && (len(s.Features) == 0 || len(intersectNames(s.Features, singleReplicaFeatures)) > 0)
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

// possibleVariety lists the topologies, themes, settings and features that clusters can get, in the format of
// [Summary.NotTried].
func (s Setup) possibleVariety(opts Options) (names []string) {
	for _, t := range s.topologies(opts) {
		names = append(names, "topology "+t.Name)
	}
	var v simulated.Variant
	for _, x := range s.settings(opts) {
		v.Settings = append(v.Settings, x.Name)
	}
	if slices.Contains(opts.Workloads, load.JetStream) {
		v.Features = s.features(opts)
	}
	if len(opts.Features) == 0 { // features that the user has fixed leave no room for themes
		for _, feature := range v.Features {
			names = append(names, "theme "+feature)
		}
	}
	return append(names, varietyOf(v)[1:]...) // [0] is the topology, which is listed above
}

// varietyOf lists a variant's topology, settings and features. The topology is always the first element.
func varietyOf(v simulated.Variant) []string {
	names := []string{"topology " + cmp.Or(v.Topology, variant.DefaultTopology)}
	for _, name := range v.Settings {
		names = append(names, "setting "+name)
	}
	for _, name := range v.Features {
		names = append(names, "feature "+name)
	}
	return names
}

// withChance returns true in the given percentage of calls.
func withChance(rng *rand.Rand, percent int) bool { return rng.IntN(100) < percent }

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func shuffled[T any](rng *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func without(names []string, gone ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(gone, name) })
}
