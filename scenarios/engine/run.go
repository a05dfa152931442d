package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/base/machine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/base/stall"
	"github.com/unibus/unibus/scenarios/internal/clients/sampler"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// healthHz is how often a health endpoint that claims check is polled, per second. Claims demand 10.
const healthHz = 12

// ChartHz is the polling rate for a health endpoint that only the report uses.
const ChartHz = 3

// ErrClusterFailed ends the steps when the cluster did not do what the next step needs. The history
// shows it, and the claims judge it. Any other error of a step means that the harness failed.
var ErrClusterFailed = errors.New("the cluster did not do what the next step needs")

// ClusterFailed wraps an error that is the cluster's in [ErrClusterFailed]; nil stays nil.
func ClusterFailed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrClusterFailed, err)
}

// Run is one scenario while it runs. Steps and claims may read its exported fields.
type Run struct {
	Plan     *Plan
	Scenario Scenario
	Settings Settings
	Build    cluster.Build // under test; after an upgrade, what the nodes run
	Steps    []Step

	Cluster cluster.Cluster
	Rec     *history.Recorder // forgets the record once the run is judged
	Env     *workload.Env

	// Chosen holds the nodes that steps selected, by the name of the fault or of [Choose].
	Chosen    map[string][]cluster.NodeID
	AdminKeys map[string]string // public keys of the scenario's first administrators, by name
	SiteKey   string            // public key by which the second site connects to the first one

	bundle    *bundle.Bundle
	started   time.Time
	running   []*activeWorkload
	paused    []*activeWorkload
	pausedAt  int64 // since when no client runs; 0 while some do
	sampler   *activeWorkload
	injector  *faults.Injector
	operator  *faults.Operator
	converged time.Time // when a step Converge last saw it
	gaveUp    time.Time // when one last ended without it
	replicas  int       // of membershipd's buckets, once they were scaled
	errs      []failure
	cleanups  []func(context.Context) error
	watched   []cluster.Node // all that were ever members
	unwatched bool           // the backend does not record exits

	fastFailover  bool
	failoverAfter time.Duration // 0 if the build states none

	recordedSameServer bool             // see [RecordedClaims]
	timedOut           atomic.Bool      // a step gave up waiting
	stalls             *stall.Watcher   // nil in a simulation
	machine            *machine.Watcher // nil in a simulation
	machineProblem     *reports.MachineProblem

	supervisors     sync.WaitGroup
	stopSupervisors context.CancelFunc // nil while none runs

	mu        sync.Mutex
	current   Step    // or only the name of what the engine does
	waits     []*wait // that go on, the oldest first
	active    map[string]*activeFault
	lastStart time.Time // of a daemon, also by a supervisor or by healing a fault

	unexamined []string // guarded by mu
	eachObject bool
	unjudged   []string
}

// Execute runs a scenario, and returns its proof and the folder of its bundle. An error means that
// no bundle could be written; every other failure is in the proof. The cluster is gone when Execute
// returns, also after ctx was cancelled. Execute then waits five seconds at most for the proof.
func Execute(ctx context.Context, s Scenario, set Settings) (reports.Proof, string, error) {
	r, ev, err := record(ctx, s, set)
	if err != nil {
		return reports.Proof{}, filepath.Join(set.OutDir, s.Name), err
	}
	return r.judge(ctx, ev)
}

// Record runs a scenario like Execute, but does not seal and judge the bundle: see
// [bundle.Recorded].
func Record(ctx context.Context, s Scenario, set Settings) (reports.Evidence, error) {
	r, ev, err := record(ctx, s, set)
	if err != nil {
		return ev, err
	}
	return ev, r.bundle.Abort()
}

func record(ctx context.Context, s Scenario, set Settings) (*Run, reports.Evidence, error) {
	set, done, missing := set.withHosts(ctx, s)
	defer done()
	b, err := bundle.Create(filepath.Join(set.OutDir, s.Name))
	if err != nil {
		return nil, reports.Evidence{}, fmt.Errorf("create bundle: %w", err)
	}
	r := newRun(s, set, b.Recorder())
	r.bundle = b
	ev := r.evidence()
	first, noBuild := r.firstBuild()
	ev.NotRun = cmp.Or(missing, s.Applies(set.Build.Kind, set.Backend.Capabilities()), noBuild)
	if ev.NotRun == "" {
		recordStalls := r.watchStalls(ctx)
		r.run(ctx, first)
		recordStalls()
		if ev.Claims, ev.Inputs, err = r.Claims(); err != nil {
			r.fail("make the claims", err)
		}
		ev.Errors, ev.NotExamined = r.failures(), r.Unexamined()
		ev.Interrupted = len(ev.Errors) > 0 && errors.Is(ctx.Err(), context.Canceled)
		ev.MachineProblem = r.machineProblem
		ev.EachObject, ev.Unjudged = r.eachObject, r.unjudged
	}
	ev.Seconds = time.Since(r.started).Seconds()
	ev, err = r.hideSecrets(ev)
	return r, ev, err
}

func newRun(s Scenario, set Settings, rec *history.Recorder) *Run {
	build := set.Build
	if s.Mode.NegativeControl {
		build = set.NATSServer
	}
	if s.Mode.MeasuresCost {
		build.FailoverAfter = failover.CommonTimeout(set.Previous[build.Kind])
	}
	build.FailoverAfter = cmp.Or(s.Cluster.FailoverAfter, build.FailoverAfter)
	return &Run{
		Plan: NewPlan(s, build.Kind, set.Seed, set.Full, set.Random), Scenario: s, Settings: set, Build: build, Rec: rec,
		Chosen: map[string][]cluster.NodeID{}, active: map[string]*activeFault{}, started: time.Now(),
		unwatched: s.Mode.NoCluster,
	}
}

// DryRun plans a run without a cluster: its steps and its claims can be read.
func DryRun(s Scenario, set Settings) (*Run, error) {
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		return nil, fmt.Errorf("plan %s: %w", s.Name, err)
	}
	r := newRun(s, set, rec)
	r.Steps = s.Steps(r.Plan)
	return r, nil
}

// Planned is [DryRun] on a backend that has every capability.
func Planned(s Scenario, kind cluster.Kind, seed uint64, full bool) (*Run, error) {
	return DryRun(s, Settings{Backend: recordedBackend{}, Build: cluster.Build{Kind: kind},
		NATSServer: cluster.Build{Kind: cluster.NATSServer}, Seed: seed, Full: full})
}

// StepNames lists the names of the steps.
func (r *Run) StepNames() []string {
	var names []string
	for _, s := range r.Steps {
		names = append(names, s.Name)
	}
	return names
}

// Count returns how many steps of a kind the plan has. A claim about all of them demands that many.
func (r *Run) Count(kind StepKind) (n int) {
	for _, s := range r.Steps {
		if s.Kind == kind {
			n++
		}
	}
	return n
}

// firstBuild is what the nodes run at first, or why there is none.
func (r *Run) firstBuild() (b cluster.Build, missing string) {
	if !r.Scenario.Mode.FromPreviousBuild {
		return r.Build, ""
	}
	b, ok := r.Settings.Previous[r.Build.Kind]
	if !ok {
		return b, "no previous build to upgrade from: " + r.Settings.NoPrevious
	}
	return b, ""
}

// upgradedFrom returns [reports.Evidence.UpgradedFrom].
func (r *Run) upgradedFrom() string {
	if from := r.Settings.Previous[r.Build.Kind]; r.Scenario.Mode.FromPreviousBuild && from.StandsInFor == "" {
		return from.Digest
	}
	return ""
}

// standsInFor returns [reports.Evidence.StandsInFor].
func (r *Run) standsInFor() string {
	if mode := r.Scenario.Mode; mode.FromPreviousBuild || mode.MeasuresCost {
		return r.Settings.Previous[r.Build.Kind].StandsInFor
	}
	return ""
}

// judgeGrace is how long a cancelled run waits for its proof. Only a very long record takes more.
const judgeGrace = 5 * time.Second

func (r *Run) judge(ctx context.Context, ev reports.Evidence) (reports.Proof, string, error) {
	r.setPhase("judging the evidence")
	r.Rec.Last(func(h *history.History) { *h = history.History{} }) // Seal reads it from the file again
	p, err := unlessCancelled(ctx, judgeGrace, func() (reports.Proof, error) {
		sealed, err := r.bundle.Seal(ev)
		if err != nil {
			return reports.Proof{}, err
		}
		return sealed.Finish()
	})
	if err == nil {
		r.emit(string(p.Status), p.Why)
	}
	return p, r.bundle.Dir(), err
}

// unlessCancelled waits for judge, which cannot be stopped, until some time after ctx was cancelled. A
// deadline does not count: a run that took too long needs its proof.
func unlessCancelled(ctx context.Context, grace time.Duration, judge func() (reports.Proof, error)) (
	reports.Proof, error) {
	var p reports.Proof
	done := make(chan error, 1)
	go func() {
		var err error
		p, err = judge()
		done <- err
	}()
	var late <-chan time.Time
	for ended := ctx.Done(); ; {
		select {
		case err := <-done:
			return p, err
		case <-ended:
			if ended = nil; errors.Is(ctx.Err(), context.Canceled) {
				late = time.After(grace)
			}
		case <-late:
			return reports.Proof{}, fmt.Errorf("check the evidence: %w", ctx.Err())
		}
	}
}

func (r *Run) evidence() reports.Evidence {
	s, set := r.Scenario, r.Settings
	command := set.Command(s.Name)
	if s.Command != nil {
		command = s.Command(set)
	}
	plan := set.Plan
	if plan.Run == "" {
		plan = reports.Plan{Run: set.RunID, Scenarios: []string{s.Name}}
	}
	return reports.Evidence{
		Plan: plan, Scenario: s.Name, Family: s.Family, Doc: s.Doc, Variant: s.Variant(), Repeats: set.Repeats,
		Seed: set.Seed, Command: command, Started: r.started.UTC(), Harness: set.Harness, Env: set.Env,
		UpgradedFrom: r.upgradedFrom(), StandsInFor: r.standsInFor(),
		Build: reports.Build{Kind: string(r.Build.Kind), Version: r.Build.Version, Digest: r.Build.Digest,
			Commit: r.Build.Commit, Embeds: r.Build.Embeds,
			Sync: launch.SyncPolicy(cluster.Spec{Build: r.Build, Sync: cmp.Or(s.Cluster.Sync, set.Sync),
				Config: s.Cluster.Config, Settings: s.Cluster.ServerSettings}),
			FileSystem: string(s.fileSystem(set)),
			OwnConfig: s.Cluster.Config != nil && len(s.Cluster.Config.Settings) > 0 ||
				slices.ContainsFunc(s.Topology.Nodes(), func(n cluster.NodeSpec) bool { return n.Config != nil })},
	}
}

// run does everything that touches the cluster. Failures go to r.errs, and the evidence so far is
// kept.
func (r *Run) run(ctx context.Context, first cluster.Build) {
	stopTicker := r.tick()
	defer stopTicker()
	r.Steps = r.Scenario.Steps(r.Plan) // before the cluster: claims need the plan even when none can be created
	usable := r.watchMachine(ctx)
	defer r.machine.Stop()
	if !usable {
		return
	}
	if r.Scenario.Mode.NoCluster {
		if r.runAllSteps(ctx) {
			r.Rec.Mark(stepsDone)
		}
		r.recordMachineError(ctx)
		return
	}
	if p := r.Settings.Prepared; p != nil {
		r.takeOver(p)
	} else if err := r.createCluster(ctx, first); err != nil {
		r.fail("create the cluster", cmp.Or(interrupted(ctx), err))
		r.machineProblem = &reports.MachineProblem{Reason: err.Error()} // no daemon has run yet
		return
	}
	defer r.removeCluster(ctx)
	r.recordTopology()
	if !r.Scenario.Observe.Unsampled {
		r.startSampler(ctx)
	}
	var teardown []Step
	if r.runAllSteps(ctx) {
		r.Rec.Mark(stepsDone)
		teardown = r.Scenario.Teardown
	}
	r.readBackAfterTimeout(ctx)
	r.finish(ctx, teardown...)
	if ctx.Err() == nil {
		r.blameExits()
	}
	r.recordMachineError(ctx)
	queue.TakeLastTurn(ctx) // not earlier: while the cluster waits, replicas could heal or messages expire
}

// step reports whether the next step may follow. An interrupted run is the harness's failure,
// whatever the step returned: a wait that was cut short looks like a cluster that does not answer.
func (r *Run) step(ctx context.Context, s Step) bool {
	r.recordStepStart(s)
	began, err := r.Rec.Now(), ctx.Err()
	if err == nil {
		err = doStep(ctx, r, s)
	}
	err = cmp.Or(interrupted(ctx), err)
	switch {
	case errors.Is(err, ErrClusterFailed):
		r.noteEarlyEnd(began, err)
	case err != nil:
		r.fail(s.Name, err)
	}
	return err == nil
}

// interrupted returns the error by which reports recognise an interrupt, or nil if ctx has not ended.
func interrupted(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return fmt.Errorf("interrupted: %w", context.Cause(ctx))
}

// doStep turns a panic into an error: the evidence so far is worth more than the remaining steps.
func doStep(ctx context.Context, r *Run, s Step) (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = fmt.Errorf("the step panicked: %v", x)
		}
	}()
	return s.Do(ctx, r)
}

// createCluster creates the nodes and the clients' identity. No daemon runs yet.
func (r *Run) createCluster(ctx context.Context, first cluster.Build) error {
	id, err := workload.NewIdentity()
	if err != nil {
		return fmt.Errorf("create the clients' identity: %w", err)
	}
	seed, err := r.seedFile()
	if err != nil {
		return err
	}
	r.setPhase("creating the cluster")
	s, set := r.Scenario, r.Settings
	nodes := s.Cluster
	spec := cluster.Spec{
		RunID: set.RunID, Name: s.Name, Build: first, Builds: r.builds(), AdminKey: id.Public(), SeedFile: seed,
		Topology: s.Topology,
		Config:   nodes.Config, Settings: nodes.ServerSettings, Flags: nodes.Flags, Websocket: nodes.Websocket,
		Replicas: nodes.Replicas, Sync: cmp.Or(nodes.Sync, set.Sync), FullHealth: set.FullHealth,
		PlainText: set.PlainText && !nodes.TLS || nodes.Config != nil && !nodes.Config.TLS(),
		Partition: slices.Contains(s.Needs, cluster.CapPartition),
	}
	if nodes.SecondSite {
		if spec.SiteKey, r.SiteKey, err = NewUserKey(); err != nil {
			return err
		}
	}
	if set.Backend.Capabilities().Missing(cluster.CapPowerFail) == "" {
		spec.PowerFS, spec.FileSystem, spec.CacheDirs = nodes.PowerFS, s.fileSystem(set), !s.Mode.MeasuresCost
	}
	users, err := addUsers(&spec, s.accounts(r.Steps))
	if err != nil {
		return err
	}
	c, err := set.Backend.NewCluster(ctx, spec)
	if err != nil {
		return err
	}
	r.useCluster(c, id)
	r.Env.Users = users
	return nil
}

// builds returns those that the scenario names. The nodes' configuration must suit the oldest one,
// so those of other scenarios stay out.
func (r *Run) builds() map[string]cluster.Build {
	names := slices.Clone(r.Scenario.Cluster.Builds)
	for _, n := range r.Scenario.Topology.Nodes() {
		names = append(names, n.Build)
	}
	for _, s := range r.Steps {
		if d, ok := faults.Lookup(s.Spec.Verb); ok {
			names = append(names, d.Requires(s.Spec.Target, s.Spec.Args).Builds...)
		}
	}
	builds := maps.Clone(r.Settings.Builds)
	maps.DeleteFunc(builds, func(name string, _ cluster.Build) bool { return !slices.Contains(names, name) })
	return builds
}

func (r *Run) useCluster(c cluster.Cluster, id workload.Identity) {
	set := r.Settings
	r.Cluster = c
	r.watchMembers()
	r.Env = &workload.Env{Cluster: c, Recorder: r.Rec, Seed: r.Plan.Seed, Identity: id, Log: set.Log,
		LogDir: r.LogDir(), Density: set.Density}
	r.operator = r.Env.Operator()
	r.operator.Waiting = r.waitFor
	r.injector = &faults.Injector{Cluster: c, Report: r.recordFault, Limits: set.Limits}
}

// seedFile creates keys for the scenario's first administrators, and the file that names them.
func (r *Run) seedFile() ([]byte, error) {
	if len(r.Scenario.Cluster.FirstAdmins) == 0 {
		return nil, nil
	}
	r.AdminKeys = map[string]string{}
	for _, name := range r.Scenario.Cluster.FirstAdmins {
		id, err := workload.NewIdentity()
		if err != nil {
			return nil, fmt.Errorf("create the key of %s: %w", name, err)
		}
		r.AdminKeys[name] = id.Public()
	}
	var users []map[string]string
	for _, name := range r.Scenario.Cluster.FirstAdmins {
		users = append(users, map[string]string{"name": name, "nkey": r.AdminKeys[name], "role": "admin"})
	}
	return json.Marshal(map[string]any{"schema": 1, "users": users})
}

func (r *Run) startSampler(ctx context.Context) {
	watch := r.Scenario.Observe
	hz := cmp.Or(watch.HealthHz, healthHz)
	w := &sampler.Health{Hz: func(node cluster.NodeID, probe string) float64 {
		if probe == "ready" || watch.ChecksProbe != nil && watch.ChecksProbe(node, probe) {
			return hz
		}
		return min(hz, ChartHz)
	}}
	if err := w.Setup(ctx, r.Env); err != nil {
		r.fail("start the health sampler", cmp.Or(interrupted(ctx), err))
		return
	}
	r.sampler = r.start(ctx, w)
}

// failure is an error of the harness.
type failure struct {
	at   int64 // in the history
	text string
}

func (r *Run) failures() (texts []string) {
	for _, f := range r.errs {
		texts = append(texts, f.text)
	}
	return texts
}

// fail records a failure of the harness. Any such failure makes the verdict inconclusive.
func (r *Run) fail(doing string, err error) {
	r.mu.Lock()
	r.errs = append(r.errs, failure{r.Rec.Now(), doing + ": " + err.Error()})
	r.mu.Unlock()
	r.Note("harness error", doing+": "+err.Error())
}

// Note adds a remark about nodes, or about none, to the history. Claims do not judge it.
func (r *Run) Note(name, detail string, nodes ...cluster.NodeID) {
	r.Rec.Event(history.Event{Kind: "note", Name: name, Detail: detail, Nodes: cluster.Names(nodes)})
}

// Measure adds a measurement to the history, for claims with [check.Measured]. Its figures are
// numbers, strings and booleans; a boolean counts as 0 or 1.
func (r *Run) Measure(name, detail string, figures map[string]any, nodes ...cluster.NodeID) {
	data := map[string]any{}
	for k, v := range figures {
		switch v := v.(type) {
		case int:
			data[k] = float64(v)
		case bool:
			data[k] = 0.0
			if v {
				data[k] = 1.0
			}
		default:
			data[k] = v
		}
	}
	r.Rec.Event(history.Event{Kind: check.KindMeasured, Name: name, Detail: detail, Nodes: cluster.Names(nodes),
		Data: data})
}

// LogDir is the folder of logs in the scenario's bundle; "" if there is no bundle.
func (r *Run) LogDir() string {
	if r.bundle == nil {
		return ""
	}
	return r.bundle.LogDir()
}
