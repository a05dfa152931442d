//go:build !wasip1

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
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/internal/planner"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	longOneIn    = 8                // one cluster in so many gets longFaults
	maxFaultsFor = 30 * time.Second // the clients' timeouts allow no more

	// A cluster has only a few workloads. Runs are faster then, and a crash at the n-th write hits
	// each of them more often.
	workloadsAtOnce = 2
	runsOfCluster   = 12 // that begin where its load begins
	runsOfMoment    = 3  // that continue from a moment at which something was new
	maxMoments      = 3  // of one cluster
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

	For      time.Duration // real time
	Runs     int
	Stale    int // end after so many runs in a row that reached nothing new
	Findings int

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
	errs := []error{allKnown("fault", o.Kinds, Kinds()), planner.CheckVerbs(verbs), allKnown("stage", o.Stages, Stages())}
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
	next    uint64   // seed
	deck    []string // workloads that have not had their turn
	begun   int      // runs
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
		reached: reached{texts: map[string]bool{}},
		summary: Summary{Target: s.Target, Digest: s.job.Build.Digest, Seed: opts.Seed, Shard: opts.Shard,
			Shards: opts.Shards, Failed: map[string]int{}, NotJudged: map[string]int{},
			Notes: slices.Concat(s.notes, notes), NotTried: tried(opts.Verbs, opts.Workloads)}}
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
	if err := cmp.Or(opts.Check(), s.Check(),
		allKnown("workload", opts.Workloads, slices.Concat(usual, optional))); err != nil {
		return opts, nil, err
	}
	if len(opts.Stages) == 0 {
		// A first start is the same with all workloads, so it is drawn less often.
		opts.Stages = append(slices.Repeat([]string{Running, Restarted}, 4), FirstStart)
	}
	if len(opts.Workloads) == 0 {
		opts.Workloads = usual
	}
	notes, opts = opts.Notes(), opts.withVerbs()
	verbs, named := opts.Verbs, len(opts.Verbs) > 0
	if !named {
		verbs, _ = Verbs()
	}
	sp := s.space(Start{Workloads: opts.Workloads}, opts)
	opts.Verbs = slices.DeleteFunc(verbs, func(verb string) bool {
		sp.Verbs = []string{verb}
		why := sp.Check()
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

// drawStart deals the workloads like cards, so that each has its turn soon.
func (e *explorer) drawStart() Start {
	s := Start{Seed: e.seed(), FaultsFor: Offset(shortFaults)}
	rng := rand.New(rand.NewPCG(s.Seed, 1))
	s.Stage = e.opts.Stages[rng.IntN(len(e.opts.Stages))]
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.deck) == 0 {
		for _, i := range rng.Perm(len(e.opts.Workloads)) {
			e.deck = append(e.deck, e.opts.Workloads[i])
		}
	}
	n := min(workloadsAtOnce, len(e.deck))
	s.Workloads, e.deck = slices.Clone(e.deck[:n]), e.deck[n:]
	if rng.IntN(longOneIn) == 0 {
		s.FaultsFor = Offset(longFaults)
	}
	for _, name := range s.Workloads {
		d, _ := load.Lookup(name)
		s.FaultsFor = max(s.FaultsFor, Offset(d.Outage))
	}
	s.FaultsFor = cmp.Or(Offset(e.opts.FaultsFor), s.FaultsFor)
	return s
}

// exploreCluster forms a cluster, and does a number of runs on copies of it.
func (e *explorer) exploreCluster(ctx context.Context) error {
	start := e.drawStart()
	space := e.space(start, e.opts)
	p, err := newPlayer(ctx, e.Setup, start, Output{})
	if err != nil {
		return err
	}
	todo, moments := slices.Repeat([]moment{p.root}, runsOfCluster), 0
	if !p.loaded {
		todo, space.Verbs = todo[:1], nil // the claims say why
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
	obs := observer{
		line: func(line string) { news += e.reached.addLine(line) },
		pause: func(w *simulation.World, in *injector, at Offset, take func() moment) {
			news += e.reached.addState(in.state())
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
	res, err := p.continueFrom(ctx, from, seed, draw(space, from, seed), obs)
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
	s.Virtual += Offset(r.Virtual) - from
	s.Elapsed, s.Functions, s.Unreached = Offset(time.Since(e.began)), len(functions), e.reached.unreached(functions)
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
