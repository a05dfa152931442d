package runner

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
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/knownbugs"
)

// This file implements 'chaos run --for-gate', the first half of 'make gate'. The gate decides from a single run, so
// passes are reused by extending the run that has them. For example, 'make chaos' leaves run A with the core scenarios.
// RunForGate resumes A with a longer list of scenarios, and the gate then checks A as if it had run in one piece.

// costScenario is the only scenario whose failure a policy can accept.
const costScenario = "cost"

// RunForGate runs the scenarios that the gate's policy requires and that Options.Out lacks for the build. It extends
// the run that already has the most of them, or else begins a new run. It runs nothing if the build has a failure that
// would stop the gate, and ends at the first such failure.
//
// The error is nil or a [reports.StatusError] only if the gate can go on to decide. After any other error the gate
// might pass an older run, which has not tested what the options ask for.
func RunForGate(ctx context.Context, o *Options, g gate.Gate, out io.Writer) error {
	if err := o.checkBackend(); err != nil {
		return err
	}
	given := *o
	c := &completion{opts: &given, gate: g, note: o.Notes(out), builds: map[string]cluster.Build{}}
	lock, err := lockAfterKill(ctx, o.Out, c.note)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the session may already have closed it
	next, err := c.nextRun(ctx)
	if next == nil || err != nil {
		return err
	}
	next.lock, next.forGate = lock, true
	if len(g.Policy.AcceptCosts) > 0 && !next.FailFast {
		next.mayFail = costScenario // the gate checks its claims again, with the limits that the policy accepts
	}
	next.FailFast = true
	proofs, err := Run(ctx, next, out)
	switch {
	case ctx.Err() == nil:
		return err
	case slices.ContainsFunc(proofs, reports.Proof.ShowsFailure):
		return errors.New("interrupted, after a scenario had failed")
	}
	return errors.New("interrupted; the same command continues the run")
}

// Successor implements [gate.Gate.Successor]. The newest run of the core scenarios, as 'make chaos' leaves it, is meant
// to be completed. An older whole run can stand in for it only if that run has tested the same programs and inputs.
func Successor(newer []outdir.Run, whole outdir.Run, binary string) int {
	i := slices.IndexFunc(newer, func(run outdir.Run) bool {
		r := requestOf(run)
		return r.Scenarios == label.Founding && cmp.Or(binary, r.Build) == r.Build
	})
	if i < 0 {
		return -1
	}
	core, older := requestOf(newer[i]), requestOf(whole)
	differs := core.Build != older.Build || core.Harness != older.Harness
	for path, digest := range core.Inputs {
		differs = differs || older.Inputs[path] != digest
	}
	if !differs {
		return -1
	}
	return i
}

// requestOf returns the run's request, or the zero request if the run has none.
func requestOf(run outdir.Run) (r request) {
	_ = json.Unmarshal(run.Request, &r)
	return r
}

// A completion chooses what [RunForGate] runs.
type completion struct {
	opts   *Options
	gate   gate.Gate
	note   noteWriter
	choice gate.Choice              // what the gate would check now
	builds map[string]cluster.Build // under test, by the system that they are built for
}

// nextRun returns the options of the run to extend or to begin, or nil if the gate needs no further scenario.
func (c *completion) nextRun(ctx context.Context) (*Options, error) {
	kind := c.gate.Policy.BuildKind
	if kind != "" && kind != c.opts.SUT && c.opts.SUT == string(engine.DefaultKind) && !c.asksForMore() {
		return nil, nil // the policy is for another program, and the user has named no build of it
	}
	_, freshBackend := c.newRun(ctx)
	build, err := c.buildFor(ctx, freshBackend)
	if err != nil {
		return nil, err
	}
	if why := c.whyNotAccepted(reports.RunInfo{Backend: freshBackend, Started: c.gate.Now}, build); why != "" {
		return nil, fmt.Errorf("no scenario runs, because the gate would reject the run with these words: %q", why)
	}
	chooser := c.gate
	chooser.Policy.Build = build.Digest
	if c.choice, err = chooser.ChooseIfAny(c.opts.Out); err != nil {
		return nil, fmt.Errorf("%w; %s", err, howToBeginAgain)
	}
	if err := c.adoptInputs(build); err != nil {
		return nil, err
	}
	if c.isComplete(ctx) {
		return nil, nil
	}
	runs, err := outdir.Runs(c.opts.Out)
	if err != nil {
		return nil, err
	}
	refusal := c.refuseAfterFailure(build, runs)
	if refusal != nil { // only a run that may clear the failure can go on
		runs = slices.DeleteFunc(runs, func(run outdir.Run) bool { return !c.mayClear(run) })
	}
	next, err := c.bestRunToExtend(ctx, runs)
	switch {
	case err != nil:
		return nil, err
	case next == nil && refusal != nil:
		return nil, refusal
	case next == nil:
		next, _ = c.newRun(ctx)
	}
	return next, c.checkSatisfiable(*next)
}

// mayClear reports whether the user began a run as a new start. Otherwise one could rerun just the failed scenario
// until it passes, and then have that run extended.
func (c *completion) mayClear(run outdir.Run) bool {
	return requestOf(run).Scenarios == label.Founding || c.gate.IsWhole(run)
}

const howToBeginAgain = "begin a whole new run, such as 'make chaos SCENARIO=default', or use a new output folder"

// refuseAfterFailure returns an error if the build has a failure that none of the runs has cleared.
func (c *completion) refuseAfterFailure(build cluster.Build, runs []outdir.Run) error {
	failed := c.uncleared(build, outdir.Run{})
	clears := func(run outdir.Run) bool { return c.mayClear(run) && len(c.uncleared(build, run)) == 0 }
	if len(failed) == 0 || slices.ContainsFunc(runs, clears) {
		return nil
	}
	err := fmt.Errorf("no scenario runs, because this binary has not passed %s; to clear that, %s. "+
		"The new run must include what failed", strings.Join(failed, ", "), howToBeginAgain)
	if gateAgrees := len(c.gate.Uncleared(c.choice, reports.Build{Digest: build.Digest}, c.choice.Run)) > 0; gateAgrees {
		return reports.StatusFail.Errorf("%w", err) // the gate goes on to give the details
	}
	return err
}

// uncleared returns the scenarios that must not be rerun. Unlike the gate, it accepts no setting as an excuse that the
// rerun would have too: a setting in the options, or the sync policy that a user's file chooses.
func (c *completion) uncleared(build cluster.Build, run outdir.Run) []string {
	g := c.gate
	g.SetsSync = func(name string) bool {
		return c.gate.SetsSync(name) || c.opts.Regressions != "" && strings.HasPrefix(name, userRegressionPrefix)
	}
	return g.Uncleared(c.choice, reports.Build{Digest: build.Digest, Sync: c.opts.Sync,
		FileSystem: string(c.opts.FileSystem)}, run)
}

// asksForMore reports whether the options ask for something that not every whole run has.
func (c *completion) asksForMore() bool {
	o := c.opts
	return cmp.Or(o.Scenarios, o.Previous, o.Regressions, o.RunID, o.Sync, string(o.FileSystem)) != "" ||
		o.Seeded || o.Full || o.Backend != backend.Auto
}

// adoptInputs treats --previous and --regressions as given, if the gate would check a run of the core scenarios on this
// build that has them. After 'make chaos PREVIOUS=x', 'make gate' must test the upgrade from x.
func (c *completion) adoptInputs(build cluster.Build) error {
	was := requestOf(c.choice.Run)
	if was.Scenarios != label.Founding || was.Build != build.Digest {
		return nil
	}
	for _, input := range []struct {
		given *string
		was   string
	}{{&c.opts.Previous, was.Previous}, {&c.opts.Regressions, was.Regressions}} {
		if *input.given == "" && input.was != "" && !exists(input.was) {
			return fmt.Errorf("the run of the core scenarios was given %s, which is gone; run 'make chaos' again", input.was)
		}
		*input.given = cmp.Or(*input.given, input.was)
	}
	return nil
}

// newRun returns the options of a run that has nothing to reuse, and the backend that it will use. Child processes
// replace the automatic choice if the policy does not allow that choice.
func (c *completion) newRun(ctx context.Context) (_ *Options, backendName string) {
	o := *c.opts
	o.Scenarios = c.scenariosWith(o.Scenarios, o)
	if o.Backend != backend.Auto {
		return &o, o.Backend
	}
	backendName, _ = AutoBackend(ctx)
	if allowed := c.gate.Policy.AllowBackends; len(allowed) > 0 && !slices.Contains(allowed, backendName) {
		o.Backend = backend.Processes().Name
		return &o, o.Backend
	}
	return &o, backendName
}

// buildFor builds the system under test for a backend.
func (c *completion) buildFor(ctx context.Context, backendName string) (cluster.Build, error) {
	goos := GOOS(backendName)
	if b, ok := c.builds[goos]; ok {
		return b, nil
	}
	b, err := program.Resolve(ctx, c.opts.SUT, program.Options{GOOS: goos, Log: c.note})
	if err == nil {
		c.builds[goos] = b
	}
	return b, err
}

// isComplete reports whether the gate can decide from the run that it would choose now. A run with other options than
// the user gave, such as another --previous, does not count.
func (c *completion) isComplete(ctx context.Context) bool {
	run := c.choice.Run
	if _, compatible := c.restore(run); c.asksForMore() && !compatible || c.opts.Scenarios != "" {
		return false
	}
	var build cluster.Build
	isCurrent := func(ev reports.Evidence) bool {
		build, _ = c.buildFor(ctx, ev.Env.Backend) // no proof matches a binary that cannot be built
		// Another chaos may lack scenarios or checks that this one has.
		samePrograms := ev.Harness.Digest == Harness("").Digest && (ev.Variant != "" || ev.Build.Digest == build.Digest)
		return samePrograms && !hasNeedlessStandIn(ctx, ev)
	}
	return c.gate.Complete(c.choice, isCurrent) && len(c.uncleared(build, run)) == 0
}

// hasNeedlessStandIn reports whether a scenario ran without the last release, which the clone can build by now.
func hasNeedlessStandIn(ctx context.Context, ev reports.Evidence) bool {
	return ev.StandsInFor != "" && program.CheckHistory(ctx, program.LastRelease, program.Options{}) == nil
}

// restore returns the options that resume a run. compatible is false if the user gave a conflicting option, or
// if an input file has changed.
func (c *completion) restore(run outdir.Run) (_ Options, compatible bool) {
	o := *c.opts
	o.Scenarios = ""
	r := &resumption{run: run, extends: true}
	sameID := o.RunID == "" || o.RunID == run.Info.ID
	if !sameID || json.Unmarshal(run.Request, &r.original) != nil {
		return o, false
	}
	if err := r.restore(&o); err != nil {
		return o, false
	}
	files, _, _ := listUserRegressions(o.Regressions) // none without the option
	return o, maps.Equal(r.original.Inputs, digestsOf(append(files, o.Previous)))
}

// bestRunToExtend returns the options that extend the run with the most required scenarios, or nil if no run can be
// extended. Of equally good runs it takes the newest.
func (c *completion) bestRunToExtend(ctx context.Context, runs []outdir.Run) (best *Options, _ error) {
	mostPlanned := 0
	for i, run := range runs {
		sameRun := func(other outdir.Run) bool { return other.Info.ID == run.Info.ID }
		o, compatible := c.restore(run)
		if slices.IndexFunc(runs, sameRun) < i || !compatible || !c.isOrdinary(o) { // only the newest record is current
			continue
		}
		required := c.required(o)
		planned := len(slices.DeleteFunc(slices.Clone(run.Scenarios), func(name string) bool {
			return !slices.Contains(required, name)
		}))
		if planned <= mostPlanned || !canPass(ctx, run, required) {
			continue
		}
		build, err := c.buildFor(ctx, run.Info.Backend)
		if err != nil {
			return nil, err
		}
		was := o.resumed.original
		samePrograms := was.Build == build.Digest && was.Harness == Harness(o.Version).Digest
		if samePrograms && c.whyNotAccepted(run.Info, build) == "" && len(c.uncleared(build, run)) == 0 {
			o.Scenarios = c.scenariosWith(cmp.Or(was.Scenarios, label.Default)+","+c.opts.Scenarios, o)
			best = &o
			mostPlanned = planned
		}
	}
	return best, nil
}

// isOrdinary reports whether restored options change the scenarios only in ways that the user has asked for now. The
// added scenarios inherit these options, so an earlier experiment with --sync must not weaken them.
func (c *completion) isOrdinary(restored Options) bool {
	type conditions struct {
		sync, fileSystem, shard, random string
		full, race                      bool
	}
	of := func(o Options) conditions {
		return conditions{o.Sync, string(o.FileSystem), o.Shard, o.Random.Flags(), o.Full, o.Race}
	}
	return restored.resumed.original.File == "" && of(restored) == of(*c.opts)
}

// canPass reports whether the run's results so far let it pass the gate, once the required scenarios have passed. The
// gate demands a pass of everything that a run planned, so an optional scenario that cannot run here would stop it for
// good.
func canPass(ctx context.Context, run outdir.Run, required []string) bool {
	passed := slices.Clone(required)
	for _, dir := range run.Bundles() {
		p, err := bundle.ReadProof(dir)
		if hasNeedlessStandIn(ctx, p.Evidence) {
			return false
		}
		if err == nil && p.Status == reports.StatusPass {
			passed = append(passed, filepath.Base(dir))
		}
	}
	return reports.Plan{Scenarios: passed}.Includes(run.Plan)
}

// whyNotAccepted returns why the gate would accept no result of a run, or "".
func (c *completion) whyNotAccepted(run reports.RunInfo, build cluster.Build) string {
	if knownbugs.DaemonLacksFixes(build.Embeds) {
		return "The binary embeds nats-server " + build.Embeds + ", which lacks known fixes."
	}
	return c.gate.WhyNotAccepted(reports.Evidence{Started: run.Started, Env: reports.Environment{Backend: run.Backend},
		Build: reports.Build{Kind: string(build.Kind), Digest: build.Digest}})
}
