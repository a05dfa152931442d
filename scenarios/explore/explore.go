package explore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	maxFaultsFor = 30 * time.Second // the clients' timeouts allow no more

	// A cluster gets minRuns, and moreRuns for each that gains more than is usual.
	minRuns, moreRuns, maxRuns = 2, 1, 6
	// maxFailed runs end a cluster. More would mostly repeat their findings.
	maxFailed = 2

	saveEvery = 200 // runs; an exploration that is killed keeps most of its corpus
)

// Options of Explore. A limit of 0 is no limit.
type Options struct {
	Seed          uint64        // of the first run
	Shard, Shards int           // only every Shards-th seed is used, from the Shard-th on; 0 means 1
	Workers       int           // 0 means 1
	Verbs         []string      // faults and operator actions; nil means the usual [Verbs]
	Workloads     []string      // nil means the usual [Workloads]
	FaultsFor     time.Duration // in each run; 0 means that each cluster draws it
	Stages        []string      // nil means all [Stages]
	Topologies    []string      // nil means all [Topologies] that the server supports
	Settings      []string      // of [Settings] for every cluster, or [NoSettings]; nil lets each draw some
	Features      []string      // of [Features] for every cluster; nil lets each draw some

	// Corpus is the file in which an exploration keeps what it has reached, and its best runs; "" for
	// none. The next one goes on from there, with the seeds that follow.
	Corpus string

	For      time.Duration // real time
	Runs     int
	Stale    int // end after so many runs in a row that reached nothing new
	Findings int
	AllNew   bool // known bugs are findings like any other

	Report func(Summary)       // after each run
	Found  func(Finding) error // a run in which a claim does not hold, the first for each cause
	// Example gets a few more runs of a cause, whose streams have other options. They may show other bugs.
	Example func(Finding) error

	userChoseVerbs    bool // every run then has some of them
	neighboursPercent int  // percent of the clusters; see [Setup.withNeighbours]
}

// Check returns what is wrong with the options for any target.
func (o Options) Check() error {
	if o.FaultsFor != 0 && (o.FaultsFor < time.Second || o.FaultsFor > maxFaultsFor) {
		return fmt.Errorf("faults go on for 1s to %v, not for %v", maxFaultsFor, o.FaultsFor)
	}
	verbs := currentVerbs(o.Verbs)
	errs := []error{planner.CheckVerbs(verbs),
		allKnown("stage", o.Stages, append(Stages(), guest.StageScript)),
		allKnown("topology", o.Topologies, Topologies()), allKnown("feature", o.Features, Features()),
		allKnown("setting", o.Settings, append(Settings(), NoSettings))}
	for _, verb := range verbs {
		if d, ok := faults.Lookup(verb); ok {
			errs = append(errs, checkSimulable(d))
		}
	}
	var names []string
	for _, d := range load.All() {
		names = append(names, d.Name)
	}
	return cmp.Or(cmp.Or(errs...), allKnown("workload", currentNames(o.Workloads), names))
}

// Features names the options and operations of the workload jetstream.
func Features() []string { return Setup{}.features(Options{}) }

// currentVerbs replaces the former names of faults, and drops duplicates.
func currentVerbs(verbs []string) (names []string) {
	for _, name := range verbs {
		d, _ := faults.Lookup(name)
		if name = cmp.Or(d.Name, name); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// currentNames replaces the former names of workloads.
func currentNames(workloads []string) (names []string) {
	for _, name := range workloads {
		d, _ := load.Lookup(name)
		if name = cmp.Or(d.Name, name); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func allKnown(noun string, given, known []string) error {
	for _, name := range given {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the %s %q is none of %s", noun, name, strings.Join(known, ", "))
		}
	}
	return nil
}

// An explorer runs random plans. It goes on from clusters and moments at which a run reached something
// rare: a block of the server's code, a state of Raft or of the model, a log line, or a combination of
// faults.
type explorer struct {
	Setup
	opts  Options
	began time.Time

	mu      sync.Mutex
	next    uint64 // seed
	swarm   swarm
	corpus  *corpus
	begun   int // runs
	stale   int
	summary Summary

	statsByCause map[causeKey]*causeStats // of the comparisons with the baseline
	examples     map[causeKey]examples    // by name and identity
}

// Explore runs random plans of faults until a limit is reached or ctx ends. Each run is exact: see
// Finding.
func Explore(ctx context.Context, s Setup, opts Options) (Summary, error) {
	opts, notes, err := s.complete(opts)
	if err != nil {
		return Summary{}, err
	}
	opts.Shard, opts.Shards = max(1, opts.Shard), max(1, opts.Shards)
	c, err := readCorpus(opts.Corpus)
	if errors.Is(err, errNoCorpus) {
		return Summary{}, err
	} else if err != nil {
		notes = append(notes, fmt.Sprintf("the exploration began without its corpus, and replaced it: %v", err))
	} else if c.Seeds > 0 {
		notes = append(notes, fmt.Sprintf("the exploration went on from its corpus, with the seed %d", opts.Seed+c.Seeds))
	}
	e := &explorer{Setup: s, opts: opts, began: time.Now(), next: opts.Seed + c.Seeds + uint64(opts.Shard-1),
		swarm: swarm{Setup: s, opts: opts, unusedThemes: shuffled(rand.New(rand.NewPCG(opts.Seed, uint64(opts.Shard))),
			intersectNames(c.Themes, s.features(opts)))}, corpus: c,
		statsByCause: map[causeKey]*causeStats{}, examples: map[causeKey]examples{},
		summary: Summary{Target: s.Target, Digest: s.job.Build.Digest, Seed: opts.Seed, Shard: opts.Shard,
			Shards: opts.Shards, Failed: map[string]int{}, NotJudged: map[string]int{}, Version: s.job.Build.Version,
			Notes:    slices.Concat(s.notes, notes),
			NotTried: append(tried(opts.Verbs, opts.Workloads), s.possibleVariety(opts)...)}}
	if s.baseline != nil {
		e.summary.Against = s.baseline.Build
	}
	workers, running := errgroup.WithContext(ctx)
	for range max(1, opts.Workers) {
		workers.Go(func() (err error) {
			for err == nil && e.wanted(0) {
				err = e.exploreCluster(running)
			}
			return err
		})
	}
	if err := workers.Wait(); err != nil && ctx.Err() == nil {
		return e.summary, err
	}
	limited := opts.For > 0 || opts.Runs > 0 || opts.Stale > 0
	e.summary.Interrupted = limited && ctx.Err() != nil
	if runs := e.summary.Runs; runs < opts.Runs && opts.For > 0 && time.Since(e.began) >= opts.For {
		e.summary.addNotes([]string{text.Sprintf("the %v were over after %d of %d {run|runs}", opts.For, runs, opts.Runs)})
	}
	return e.summary, e.save()
}

// complete checks the options, and fills in their defaults. Its notes name the faults that were asked
// for and that the target cannot have.
func (s Setup) complete(opts Options) (_ Options, notes []string, err error) {
	usual, optional := s.workloads()
	opts.Workloads = currentNames(opts.Workloads)
	if err := cmp.Or(opts.Check(), s.Check(), s.checkVariety(opts),
		allKnown("workload", opts.Workloads, slices.Concat(usual, optional))); err != nil {
		return opts, nil, err
	}
	if s.hasApp() {
		if opts, notes, err = opts.forApps(); err != nil {
			return opts, nil, err
		}
	}
	if opts, err = s.withNeighbours(opts); err != nil {
		return opts, nil, err
	}
	if len(opts.Stages) == 0 {
		// A first start is the same with all workloads, and a node lags only after minutes. So these two
		// are drawn less often.
		opts.Stages = append(slices.Repeat([]string{Running, Restarted}, 4), Lagging, Lagging, FirstStart)
	}
	if len(opts.Workloads) == 0 {
		if opts.Workloads = usual; len(opts.Features) > 0 {
			opts.Workloads = []string{load.JetStream}
		}
	}
	opts.Verbs = currentVerbs(opts.Verbs)
	verbs, named := opts.Verbs, len(opts.Verbs) > 0
	if opts.userChoseVerbs = named; !named {
		verbs = s.defaultVerbs()
	}
	opts.Verbs = slices.DeleteFunc(verbs, func(verb string) bool {
		why := s.whyNever(verb, opts)
		if why != nil && named {
			notes = append(notes, why.Error())
		}
		return why != nil
	})
	if len(opts.Verbs) == 0 {
		err = errors.New(strings.Join(notes, "; "))
	}
	return opts, notes, err
}

// checkVariety returns why no cluster can have a topology, a setting or a feature of the options.
func (s Setup) checkVariety(opts Options) error {
	if len(opts.Workloads) == 0 && s.Experiment == "" {
		opts.Workloads = []string{load.JetStream}
	}
	asked := varietyOf(simulated.Variant{Settings: without(opts.Settings, NoSettings), Features: opts.Features})[1:]
	for _, name := range opts.Topologies {
		asked = append(asked, "topology "+name)
	}
	if missing := without(asked, s.possibleVariety(opts)...); len(missing) > 0 {
		return fmt.Errorf("%s cannot have the %s with these options", s.Build, strings.Join(missing, ", "))
	}
	return nil
}

// whyNever returns why no cluster can draw a fault, or nil.
func (s Setup) whyNever(verb string, opts Options) (why error) {
	start := Start{Workloads: without(opts.Workloads, load.JetStream)}
	if len(start.Workloads) == 0 {
		start.Workloads = opts.Workloads
	}
	start.Settings, start.Features, start.Corrupts = opts.Settings, opts.Features, s.corruptible()
	if !s.promisesToSurvive(start, verb) {
		return fmt.Errorf("%s cannot be injected: %s does not promise to survive it with these options", verb, s.Build)
	}
	opts.Verbs = []string{verb}
	all := s.topologies(opts)
	if len(all) == 0 {
		all = []variant.NamedTopology{{}}
	}
	for _, t := range all {
		start.Topology = t.Name
		if why = s.plannerSpace(start, opts).Check(); why == nil {
			break
		}
	}
	return why
}

// wanted reports whether more runs are wanted, and counts n of them as begun.
func (e *explorer) wanted(n int) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	below := func(have, limit int) bool { return limit == 0 || have < limit }
	more := below(e.begun, e.opts.Runs) && below(e.stale, e.opts.Stale) && below(e.summary.Findings(), e.opts.Findings) &&
		(e.opts.For == 0 || time.Since(e.began) < e.opts.For)
	if more {
		e.begun += n
	}
	return more
}

func (e *explorer) seed() uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	seed := e.next
	e.next += uint64(e.opts.Shards)
	return seed
}

// exploreCluster forms a cluster, and does runs on copies of it for as long as they gain something.
func (e *explorer) exploreCluster(ctx context.Context) error {
	seed := e.seed()
	if withChance(rand.New(rand.NewPCG(seed, useNeighbourSequence)), e.opts.neighboursPercent) {
		return e.exploreNeighbours(ctx, seed)
	}
	e.mu.Lock()
	start := e.swarm.next(e.corpus, seed)
	e.mu.Unlock()
	p, err := newPlayer(ctx, e.Setup, start.Start, Output{})
	if err != nil {
		return err
	}
	c, runs := &search{player: p, space: e.swarm.spaceOf(start.recipe), best: start,
		visit: visit{all: &e.corpus.reached}}, minRuns
	if c.best.Score = 0; !p.loadStarted {
		c.space, c.best.Reseeds, runs = planner.Space{}, nil, 1 // the claims say why
	}
	return e.search(ctx, c, runs)
}

// search does so many runs on a cluster, and more if they gain something.
func (e *explorer) search(ctx context.Context, c *search, runs int) error {
	for ; c.runs < min(runs, maxRuns) && c.failed < maxFailed && e.wanted(1); c.runs++ {
		score, err := e.run(ctx, c)
		if err != nil {
			return err
		}
		if score > 1 {
			runs += moreRuns
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if c.runs > 0 {
		e.summary.Clusters++
	}
	if c.best.Score > 1 {
		e.corpus.add(c.best)
	}
	return nil
}

// A search is the runs of one cluster.
type search struct {
	*player
	space  planner.Space
	visit  visit
	runs   int
	failed int
	best   sample        // of the corpus, until a run has a score
	todo   []branchPoint // at which something was new

	scripts []script.Script // whose neighbours take the place of space; they get no score
}

// run does one run, and returns its score.
func (e *explorer) run(ctx context.Context, c *search) (score float64, err error) {
	seed, v, usual := e.seed(), &c.visit, &e.corpus.Later
	if v.news, v.gain = 0, 0; c.runs == 0 {
		usual = &e.corpus.First
	}
	var kept *branchPoint
	var blocks []int
	addCode := func(w *simulation.World) {
		for _, m := range simulated.NodesOf(w) {
			if m.Program == w.Programs[simulated.Program(e.job.Build)] { // others number their code otherwise
				blocks = m.TakeBlocks(blocks[:0])
				v.addCode(m.Program.Numbering(), blocks, m.Coverage())
			}
		}
	}
	obs := observer{
		line:  v.addLine,
		ended: func(w *simulation.World) error { addCode(w); return nil },
		pause: func(w *simulation.World, in *injector, at Offset, take func() branchPoint) {
			for _, state := range append(in.raft.States(), in.state()) {
				v.addState(state)
			}
			if at < c.best.FaultsFor { // no run branches later
				addCode(w)
			}
			if v.news > 0 && kept == nil && c.runs > 0 && at < c.best.FaultsFor-Offset(time.Second) {
				kept = new(take())
			}
		},
	}
	res, from, err := c.next(ctx, seed, obs)
	if err != nil {
		return 0, err
	}
	if e.opts.AllNew {
		res.clearKnownBugs()
	}
	if err := e.compareWithBaseline(ctx, &res); err != nil {
		return 0, err
	}
	for _, state := range res.states {
		v.addState(state)
	}
	if len(res.Failed) > 0 {
		c.failed++
	} else if c.scripts == nil {
		e.mu.Lock()
		score = usual.score(v.gain)
		e.mu.Unlock()
	}
	if score > 1 && kept != nil {
		c.todo = slices.Repeat([]branchPoint{*kept}, moreRuns)
	}
	if score > max(1, c.best.Score) {
		c.best.Reseeds, c.best.Steps, c.best.Score = res.Run.Reseeds, res.Run.Steps, score
	}
	return score, e.count(res, from, v.news)
}

// next continues from a moment, forks the run of a sample, or begins anew. It returns where it began.
func (c *search) next(ctx context.Context, seed uint64, obs observer) (_ Result, from Offset, err error) {
	if c.scripts != nil {
		res, err := c.nextNeighbours(ctx, seed, obs)
		return res, 0, err
	}
	m := c.root
	if len(c.todo) > 0 {
		m, c.todo = c.todo[0], c.todo[1:]
	} else if len(c.best.Reseeds) > 0 && c.best.Score == 0 {
		res, err := c.repeat(ctx, forkRun(c.space, c.best.run(), seed), obs)
		return res, 0, err
	}
	var steps []engine.StepSpec
	steps, obs.tactic = drawAimed(c.space, m, seed)
	res, err := c.continueFrom(ctx, m, seed, steps, obs)
	return res, m.at, err
}

// save writes the corpus, if it has a file. The caller holds the lock.
func (e *explorer) save() error {
	if e.opts.Corpus == "" || e.summary.Runs == 0 {
		return nil
	}
	e.corpus.Seeds, e.corpus.Themes = e.next-e.opts.Seed, e.swarm.unusedThemes
	return e.corpus.write(e.opts.Corpus)
}

// count adds a run to the totals and hands on what it found.
func (e *explorer) count(r Result, from Offset, news int) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stale++; news > 0 {
		e.stale = 0
	}
	s, functions := &e.summary, e.runner.Functions(e.job.Build)
	s.NotTried = without(s.NotTried, append(varietyOf(r.Run.Variant), "theme "+r.Run.Theme)...)
	s.Virtual += Offset(r.Virtual) - from
	s.Elapsed, s.Functions, s.Unreached = Offset(time.Since(e.began)), len(functions), e.corpus.unreached(functions)
	if err := e.reportFindings(r, s.Count(r)); err != nil {
		return err
	}
	if e.opts.Report != nil {
		e.opts.Report(*s)
	}
	if s.Runs%saveEvery == 0 {
		return e.save()
	}
	return nil
}
