//go:build !wasip1

package simulated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// HarnessPackage is the command that runs on the harness's machine.
const HarnessPackage = "./scenarios/internal/run/simulated/harness"

const (
	// maxVirtual ends a scenario that does not end.
	maxVirtual = 6 * time.Hour
	// stepVirtual is how long a world runs between two looks at whether the caller wants to stop.
	stepVirtual = 100 * time.Millisecond
	maxOutput   = 4000 // bytes of the harness's output in an error
)

// Output collects what the harness prints.
type Output struct {
	Progress func(engine.Progress) // nil for none

	text strings.Builder
}

// Line is for [simulation.Machine.OnLine].
func (o *Output) Line(line string) {
	var p engine.Progress
	if json.Unmarshal([]byte(line), &p) != nil {
		o.text.WriteString(line + "\n")
	} else if o.Progress != nil {
		o.Progress(p)
	}
}

// Text is the output without the progress, up to a useful length.
func (o *Output) Text() string { return o.text.String()[:min(o.text.Len(), maxOutput)] }

// Check returns why the harness has not succeeded in the time that it had.
func (o *Output) Check(harness *simulation.Machine, limit time.Duration) error {
	if harness.Running() {
		return fmt.Errorf("the run has not ended after %v of virtual time", limit)
	}
	if harness.ExitCode() != 0 {
		return fmt.Errorf("the harness failed with exit code %d: %s", harness.ExitCode(), o.Text())
	}
	return nil
}

// A Runner runs scenarios, any number of them at the same time. It compiles each program once.
type Runner struct {
	harness *simulation.Program
	log     io.Writer

	mu       sync.Mutex
	programs map[string]*simulation.Program
	prepared map[preparation]func() *simulation.Snapshot
}

// preparation identifies a cluster that scenarios continue from.
type preparation struct {
	engine.Preparation
	build         string
	seed          uint64
	plainText     bool
	failoverAfter time.Duration
}

// NewRunner builds the harness.
func NewRunner(ctx context.Context, opts program.Options) (*Runner, error) {
	file, err := program.Module(ctx, HarnessPackage, opts)
	if err != nil {
		return nil, err
	}
	return NewRunnerWith(ctx, file, opts.Log)
}

// NewRunnerWith is for worlds whose harness is another program, such as a test. Log may be nil.
func NewRunnerWith(ctx context.Context, harness string, log io.Writer) (*Runner, error) {
	p, err := simulation.LoadFile(ctx, harness)
	if err != nil {
		return nil, err
	}
	return &Runner{
		harness: p, log: log, programs: map[string]*simulation.Program{},
		prepared: map[preparation]func() *simulation.Snapshot{},
	}, nil
}

// Add compiles a build for program.Simulated. Jobs can then name it.
func (r *Runner) Add(ctx context.Context, b cluster.Build) error {
	return r.add(ctx, Program(b), b.Path)
}

// AddOthers compiles the Builds and the Apps of a job.
func (r *Runner) AddOthers(ctx context.Context, job Job) (err error) {
	for _, b := range job.Builds {
		err = errors.Join(err, r.Add(ctx, b))
	}
	for _, m := range job.Apps {
		err = errors.Join(err, r.add(ctx, m.Program, m.Path))
	}
	return err
}

func (r *Runner) add(ctx context.Context, name, file string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.programs[name] != nil {
		return nil
	}
	p, err := simulation.LoadFile(ctx, file)
	if err != nil {
		return fmt.Errorf("compile %s: %w", name, err)
	}
	r.programs[name] = p
	return nil
}

// Functions names the functions in the coverage of a build that was added.
func (r *Runner) Functions(b cluster.Build) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.programs[Program(b)].Functions
}

// Close frees all programs. No scenario may run any more.
func (r *Runner) Close(ctx context.Context) error {
	err := r.harness.Close(ctx)
	for _, p := range r.programs {
		err = errors.Join(err, p.Close(ctx))
	}
	return err
}

// Run runs the scenario s, which the job names, and judges it. It adds the job's Builds. The bundle
// goes to a folder below out. Progress may be nil.
func (r *Runner) Run(ctx context.Context, s engine.Scenario, job Job, out string, progress func(engine.Progress)) (
	reports.Proof, error) {
	p, err := r.run(ctx, s, job, filepath.Join(out, job.Scenario), progress)
	if err != nil {
		return p, fmt.Errorf("simulate %s: %w", job.Scenario, err)
	}
	return p, nil
}

func (r *Runner) run(ctx context.Context, s engine.Scenario, job Job, dir string, progress func(engine.Progress)) (
	reports.Proof, error) {
	began := time.Now()
	if err := r.AddOthers(ctx, job); err != nil {
		return reports.Proof{}, err
	}
	job.Topology = s.Layout()
	w, harness, err := r.start(ctx, s, job)
	if err != nil {
		return reports.Proof{}, err
	}
	defer w.Close()
	var last engine.Progress
	output := &Output{Progress: func(p engine.Progress) {
		if last = p; progress != nil {
			progress(p)
		}
	}}
	harness.OnLine = output.Line
	for harness.Running() && ctx.Err() == nil && w.Now() < maxVirtual {
		w.RunUntil(stepVirtual, func() bool { return !harness.Running() })
		if err := CheckLoad(w, job); err != nil {
			return reports.Proof{}, err
		}
	}
	if ctx.Err() != nil {
		return reports.Proof{}, ctx.Err()
	}
	if err := output.Check(harness, maxVirtual); err != nil {
		return reports.Proof{}, err
	}
	p, err := Judge(harness, job, dir, began)
	if err == nil && progress != nil {
		last.Phase, last.Done, last.Why = "", string(p.Status), p.Why
		progress(last)
	}
	return p, err
}

// start makes a world in which the harness runs. Most scenarios continue from a snapshot of a
// cluster that has converged.
func (r *Runner) start(ctx context.Context, s engine.Scenario, job Job) (*simulation.World, *simulation.Machine,
	error) {
	p, ok := s.Preparation(engine.Settings{Build: job.Build, Seed: job.Seed, Full: job.Full, Random: job.Random,
		Sync: job.Sync, FileSystem: job.FileSystem})
	if ok {
		if snapshot := r.snapshot(ctx, p, job); snapshot != nil {
			w, err := snapshot.Branch(job.Seed)
			if err != nil {
				return nil, nil, err
			}
			w.Programs = r.addedPrograms()
			harness := w.Machines[len(job.Nodes())]
			return w, harness, writeJob(harness, job)
		}
	}
	w, harness, err := r.worldWithWorkstation(job)
	if err != nil {
		return nil, nil, err
	}
	w.Executables = s.Mode.FromPreviousBuild
	return w, harness, harness.Start()
}

// Forget releases the memory of clusters that were prepared with a seed.
func (r *Runner) Forget(seed uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.prepared, func(p preparation, _ func() *simulation.Snapshot) bool { return p.seed == seed })
}

// snapshot returns a prepared cluster, or nil if there is none: the scenario then shows why.
func (r *Runner) snapshot(ctx context.Context, p engine.Preparation, job Job) *simulation.Snapshot {
	r.mu.Lock()
	key := preparation{p, Program(job.Build), job.Seed, job.PlainText, job.Build.FailoverAfter}
	get := r.prepared[key]
	if get == nil {
		get = sync.OnceValue(func() *simulation.Snapshot {
			s, err := r.prepare(ctx, p, job)
			if err != nil && ctx.Err() == nil && r.log != nil {
				_, _ = fmt.Fprintln(r.log, "scenarios start their own clusters:", err) // only slower
			}
			return s
		})
		r.prepared[key] = get
	}
	r.mu.Unlock()
	return get()
}

func (r *Runner) prepare(ctx context.Context, p engine.Preparation, job Job) (*simulation.Snapshot, error) {
	job.Scenario, job.Prepare = "", &p // the same for all scenarios and runs
	job.Experiment, job.Files, job.Builds = nil, nil, nil
	w, harness, err := r.worldWithWorkstation(job)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	w.Executables = p.Upgrade
	ready, last := false, ""
	harness.OnLine = func(line string) { ready, last = ready || line == Waiting, line }
	if err := harness.Start(); err != nil {
		return nil, err
	}
	for !ready && harness.Running() && ctx.Err() == nil {
		w.RunUntil(stepVirtual, func() bool { return ready || !harness.Running() })
	}
	if !ready {
		return nil, errors.New(last)
	}
	return w.Snapshot(), nil
}

// Judge copies the bundle from the machine of the harness, seals it, and judges it.
func Judge(harness *simulation.Machine, job Job, dir string, began time.Time) (reports.Proof, error) {
	ev, err := Evidence(harness)
	if err != nil {
		return reports.Proof{}, err
	}
	job.Unmask(&ev)
	ev.Repeats = job.Repeats
	ev.Started = began.UTC() // the machines' clocks begin in the same second in every run
	from := path.Join(OutDir, job.Scenario)
	for _, name := range harness.Root.Files(from) {
		b, err := harness.Root.Read(name)
		if err != nil {
			return reports.Proof{}, fmt.Errorf("copy the bundle: %w", err)
		}
		to := filepath.Join(dir, filepath.FromSlash(strings.TrimPrefix(name, from)))
		if err := errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, b, 0o644)); err != nil {
			return reports.Proof{}, fmt.Errorf("copy the bundle: %w", err)
		}
	}
	sealed, err := bundle.Recorded(dir).Seal(ev)
	if err != nil {
		return reports.Proof{}, err
	}
	return sealed.Finish()
}

// Evidence reads what the harness has written at its end.
func Evidence(harness *simulation.Machine) (ev reports.Evidence, err error) {
	b, err := harness.Root.Read(EvidenceFile)
	if err == nil {
		err = json.Unmarshal(b, &ev)
	}
	if err != nil {
		return ev, fmt.Errorf("read the evidence: %w", err)
	}
	return ev, nil
}
