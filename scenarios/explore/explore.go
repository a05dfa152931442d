//go:build !wasip1

package explore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/internal/planner"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	maxFaultsFor = 30 * time.Second // the clients' timeouts allow no more

	runsOfCluster = 4 // that begin where its load begins
	runsOfMoment  = 2 // that continue from a moment at which something was new
	maxMoments    = 1 // of one cluster
)

// Options of Explore. A limit of 0 is no limit.
type Options struct {
	Seed          uint64        // of the first run
	Shard, Shards int           // only every Shards-th seed is used, from the Shard-th on; 0 means 1
	Workers       int           // 0 means 1
	Verbs         []string      // faults and operator actions; nil means the usual [Verbs]
	Kinds         []string      // more of them, by the names and with the meaning of [Kinds]
	Workloads     []string      // nil means the usual [Workloads]
	FaultsFor     time.Duration // in each run; 0 means that each cluster draws it
	Stages        []string      // nil means all [Stages]
	Topologies    []string      // nil means all [Topologies] that the server supports
	Settings      []string      // of [Settings] for every cluster, or [NoSettings]; nil lets each draw some
	Features      []string      // of [Features] for every cluster; nil lets each draw some

	For      time.Duration // real time
	Runs     int
	Stale    int // end after so many runs in a row that reached nothing new
	Findings int
	AllNew   bool // known bugs are findings like any other

	Report func(Summary)       // after each run
	Found  func(Finding) error // a run in which a claim does not hold, the first for each cause

	fixed map[string]planner.Args // see [Options.withVerbs]
}

// Check returns what is wrong with the options for any target.
func (o Options) Check() error {
	if o.FaultsFor != 0 && (o.FaultsFor < time.Second || o.FaultsFor > maxFaultsFor) {
		return fmt.Errorf("faults go on for 1s to %v, not for %v", maxFaultsFor, o.FaultsFor)
	}
	verbs := o.withVerbs().Verbs
	errs := []error{allKnown("fault", o.Kinds, Kinds()), planner.CheckVerbs(verbs), allKnown("stage", o.Stages, Stages()),
		allKnown("topology", o.Topologies, Topologies()), allKnown("feature", o.Features, Features()),
		allKnown("setting", o.Settings, append(Settings(), NoSettings))}
	for _, verb := range verbs {
		if d, ok := faults.Lookup(verb); ok {
			errs = append(errs, simulable(d))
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

// An explorer runs random plans. It goes on from moments at which a run reached something new: a
// function of the server, a log line, or a combination of faults.
type explorer struct {
	Setup
	opts    Options
	began   time.Time
	reached reached

	mu      sync.Mutex
	next    uint64 // seed
	swarm   swarm
	begun   int // runs
	stale   int
	summary Summary
}

// Explore runs random plans of faults until a limit is reached or ctx ends. Each run is exact: see
// Finding.
func Explore(ctx context.Context, s Setup, opts Options) (Summary, error) {
	opts, notes, err := s.complete(opts)
	if err != nil {
		return Summary{}, err
	}
	opts.Shard, opts.Shards = max(1, opts.Shard), max(1, opts.Shards)
	e := &explorer{Setup: s, opts: opts, began: time.Now(), next: opts.Seed + uint64(opts.Shard-1),
		swarm: swarm{Setup: s, opts: opts}, reached: reached{texts: map[string]bool{}},
		summary: Summary{Target: s.Target, Digest: s.job.Build.Digest, Seed: opts.Seed, Shard: opts.Shard,
			Shards: opts.Shards, Failed: map[string]int{}, NotJudged: map[string]int{},
			Notes: slices.Concat(s.notes, notes), NotTried: append(tried(opts.Verbs, opts.Workloads), s.variety(opts)...)}}
	workers, running := errgroup.WithContext(ctx)
	for range max(1, opts.Workers) {
		workers.Go(func() (err error) {
			for err == nil && e.wanted(0) {
				err = e.exploreCluster(running)
			}
			return err
		})
	}
	if err := workers.Wait(); ctx.Err() == nil {
		return e.summary, err
	}
	return e.summary, nil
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
	if len(opts.Stages) == 0 {
		// A first start is the same with all workloads, so it is drawn less often.
		opts.Stages = append(slices.Repeat([]string{Running, Restarted, Lagging}, 3), Running, FirstStart)
	}
	if len(opts.Workloads) == 0 {
		if opts.Workloads = usual; len(opts.Features) > 0 {
			opts.Workloads = []string{load.JetStream}
		}
	}
	notes, opts = opts.Notes(), opts.withVerbs()
	verbs, named := opts.Verbs, len(opts.Verbs) > 0
	if !named {
		verbs, _ = Verbs()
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
	if missing := without(asked, s.variety(opts)...); len(missing) > 0 {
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
	if start.Settings = opts.Settings; !start.survives(verb) {
		return fmt.Errorf("%s cannot be drawn: with these workloads and settings it may lose data by design", verb)
	}
	opts.Verbs = []string{verb}
	all := s.topologies(opts)
	if len(all) == 0 {
		all = []topology{{}}
	}
	for _, t := range all {
		start.Topology = t.name
		if why = s.space(start, opts).Check(); why == nil {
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

func (e *explorer) drawRecipe() recipe {
	seed := e.seed()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.swarm.draw(seed)
}

// exploreCluster forms a cluster, and does a number of runs on copies of it.
func (e *explorer) exploreCluster(ctx context.Context) error {
	r := e.drawRecipe()
	space := e.swarm.spaceOf(r)
	p, err := newPlayer(ctx, e.Setup, r.Start, Output{})
	if err != nil {
		return err
	}
	todo, moments := slices.Repeat([]moment{p.root}, runsOfCluster), 0
	if !p.loaded {
		todo, space = todo[:1], planner.Space{} // the claims say why
	}
	for i := 0; len(todo) > 0 && e.wanted(1); i++ {
		// What the first run reaches is new because of its workloads, not because of its faults.
		next, err := e.run(ctx, p, space, todo[0], i > 0 && moments < maxMoments)
		if err != nil {
			return err
		}
		if todo = todo[1:]; next != nil {
			todo, moments = append(slices.Repeat([]moment{*next}, runsOfMoment), todo...), moments+1
		}
	}
	return nil
}

// run does one run. If it may keep a moment, it returns the first one at which something was new.
func (e *explorer) run(ctx context.Context, p *player, space planner.Space, from moment, mayKeep bool) (
	kept *moment, err error) {
	news, seed := 0, e.seed()
	steps, aimed := drawAimed(space, from, seed)
	obs := observer{
		tactic: aimed,
		line:   func(line string) { news += e.reached.addLine(line) },
		pause: func(w *simulation.World, in *injector, at Offset, take func() moment) {
			for _, state := range append(in.raft.States(), in.state()) {
				news += e.reached.addState(state)
			}
			for _, m := range simulated.NodesOf(w) {
				if m.Program == w.Programs[simulated.Program(e.job.Build)] { // others number their functions otherwise
					news += e.reached.addFunctions(m.Coverage())
				}
			}
			if news > 0 && mayKeep && kept == nil && at < from.run.FaultsFor-Offset(time.Second) {
				kept = new(take())
			}
		},
	}
	res, err := p.continueFrom(ctx, from, seed, steps, obs)
	if err != nil {
		return nil, err
	}
	return kept, e.count(res, from.at, news)
}

// count adds a run to the totals and hands on what it found.
func (e *explorer) count(r Result, from Offset, news int) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stale++; news > 0 {
		e.stale = 0
	}
	s, functions := &e.summary, e.runner.Functions(e.job.Build)
	s.NotTried = without(s.NotTried, varietyOf(r.Run.Variant)...)
	s.Virtual += Offset(r.Virtual) - from
	s.Elapsed, s.Functions, s.Unreached = Offset(time.Since(e.began)), len(functions), e.reached.unreached(functions)
	if e.opts.AllNew {
		r.forgetKnown()
	}
	for _, f := range s.Count(r) {
		if e.opts.Found != nil {
			if err := e.opts.Found(e.Finding(r, f)); err != nil {
				return err
			}
		}
	}
	if e.opts.Report != nil {
		e.opts.Report(*s)
	}
	return nil
}
