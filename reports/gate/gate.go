package gate

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/attest"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/sut/knownbugs"
)

// clockSlack is how far in the future a run may have started, for clocks that differ.
const clockSlack = 5 * time.Minute

// Outcome of a gate. A bad proof outweighs a failure, because nothing can be concluded from it.
type Outcome string

// Outcomes.
const (
	Passed       Outcome = "pass"
	Failed       Outcome = "fail"
	BadProof     Outcome = "bad-proof"
	Inconclusive Outcome = "inconclusive"
)

// ExitCode is the exit code of `chaos gate`. An unknown outcome does not pass.
func (o Outcome) ExitCode() int {
	switch o {
	case Passed:
		return 0
	case Failed:
		return 1
	case BadProof:
		return 2
	}
	return 3
}

// severity orders outcomes from the best to the worst.
func (o Outcome) severity() int {
	return slices.Index([]Outcome{Passed, Inconclusive, Failed, BadProof}, o)
}

// Finding is the result of one check.
type Finding struct {
	What    string  `json:"what"` // a scenario, a bundle's folder, "require partition", "bound ..."
	Outcome Outcome `json:"outcome"`
	Reason  string  `json:"reason"`
}

// Decision is the result of a gate.
type Decision struct {
	Outcome  Outcome       `json:"outcome"`
	Exit     int           `json:"exit"`
	Policy   string        `json:"policy"`
	Run      string        `json:"run,omitempty"`
	Build    reports.Build `json:"build"`             // under test
	Bundles  []Bundle      `json:"bundles,omitempty"` // that were verified
	Findings []Finding     `json:"findings"`
	// NotTested has the reason for each scenario that could not run, even if the policy accepts that.
	NotTested map[string]string `json:"not_tested,omitempty"`
	// Costs are what the build uses, with the limits that the policy gives.
	Costs []check.CostRow `json:"costs,omitempty"`
	// Notes name the failed and unfinished attempts that do not stop the gate, and say which run was chosen.
	Notes []string `json:"notes,omitempty"`
	// Resume has the command that goes on with an inconclusive run, or one for each shard.
	Resume []string `json:"resume,omitempty"`
}

// Bundle is a folder that was verified. The digest of its manifest tells what was in it.
type Bundle struct {
	Dir      string `json:"dir"`
	Manifest string `json:"manifest"`
}

func (d *Decision) add(what string, o Outcome, format string, args ...any) {
	d.Findings = append(d.Findings, Finding{what, o, fmt.Sprintf(format, args...)})
}

// Expected is what a catalogue says about a scenario. One that was not run has no claims.
type Expected struct {
	Family string
	Claims []reports.Claim
}

// Catalogue returns the claims that this harness makes about a recorded run.
type Catalogue func(ev reports.Evidence, h *history.History) (Expected, error)

// Gate decides about bundles.
type Gate struct {
	Policy Policy
	// Catalogue has the claims that count. Those of a bundle could expect that messages are lost.
	Catalogue Catalogue
	// SetsSync tells which scenarios choose JetStream's sync policy themselves.
	SetsSync func(scenario string) bool
	Keys     []ed25519.PublicKey // one of them must have signed each bundle; empty accepts unsigned ones
	Baseline stats.Samples       // of earlier runs, which the build must not be slower than; nil for none
	Now      time.Time
	// CurrentName gives the present name of a scenario or family that was renamed; nil for none.
	CurrentName func(name string) string
	// Progress is called before each bundle is verified, and done after that; nil for none.
	Progress func(dir string) (done func())
	// ResumeCommand returns the command that resumes a run in a folder, or "" if none can. If it is nil, the gate
	// gives the command that the run has recorded.
	ResumeCommand func(run outdir.Run, folder string) string
	// CompleteCommand returns the command that adds the scenarios that the policy requires to a run; nil for none.
	CompleteCommand func(run outdir.Run, folder string) string
	// Successor returns the index in newer of a partial run that is meant to replace the older run whole, or -1. binary
	// is the digest of the wanted binary, or "" for any. Successor may be nil.
	Successor func(newer []outdir.Run, whole outdir.Run, binary string) int
}

// Decide verifies every bundle and applies the policy.
func (g Gate) Decide(dirs []string) Decision { return g.DecideOn(Choice{Dirs: dirs}) }

// DecideOn is Decide that also checks the attempts outside the chosen run. A failure among them can stop the gate.
func (g Gate) DecideOn(c Choice) Decision {
	d := Decision{Policy: g.Policy.Name, Findings: []Finding{}, Notes: slices.Clone(c.notes)}
	if err := g.Policy.check(); err != nil {
		d.add("policy", BadProof, "%v", err)
		return d.conclude()
	}
	g.Policy = g.renamedPolicy()
	run := outdir.Consistent{SetsSync: g.SetsSync}
	proofs := map[string]*reports.Proof{} // by scenario
	var all []judgedBundle
	for _, dir := range c.Dirs {
		p, manifest, err := g.verify(dir)
		if err != nil {
			d.add(dir, BadProof, "%v", err)
			continue
		}
		all = append(all, judgedBundle{Bundle{dir, manifest}, p})
	}
	var rejected []judgedBundle
	for _, b := range all {
		dir, p, replaced := b.Dir, b.proof, b.wasRerun(all)
		name := p.Evidence.Scenario
		why := run.Add(dir, p.Evidence)
		if proofs[name] != nil && !replaced {
			why = fmt.Sprintf("there is another bundle of %s", name)
		}
		if why != "" {
			d.add(dir, BadProof, "%s", why)
			continue
		}
		if g.WhyNotAccepted(p.Evidence) != "" {
			rejected = append(rejected, b)
			continue
		}
		if b.lacksFirstAttempt(all) {
			d.add(dir, Inconclusive, "This bundle is the rerun of an inconclusive run whose bundle is missing.")
		}
		if replaced {
			d.addFirstAttempt(b, g.Policy)
		} else {
			proofs[name] = p
		}
		d.Bundles = append(d.Bundles, b.Bundle)
	}
	d.Run, d.Build = run.Plan.Run, run.Build
	if !digestForm.MatchString(d.Build.Digest) {
		d.add("build", Inconclusive, "No bundle names the binary under test (digest %q).", d.Build.Digest)
	}
	if knownbugs.DaemonLacksFixes(d.Build.Embeds) { // no policy waives this: the scenarios do not cover those bugs
		d.add("build", Failed, "The binary embeds nats-server %s, which lacks fixes for data loss and security. "+
			"Run 'make gate' without NATS, on a machine that can download the Go toolchain for the newest server.",
			d.Build.Embeds)
	}
	if why := g.rejectedRun(rejected, proofs); why != "" {
		d.add("run", Inconclusive, "%s", why)
		if wanted := g.Policy.Build; wanted != "" && wanted != d.Build.Digest {
			// No run vouches for the wanted binary, so each of its failures is more useful to the user than the above.
			g.checkAttempts(&d, Choice{attempts: c.attempts}, judgedRun{binary: wanted, startedAt: g.Now})
		}
		return d.conclude() // every other finding would follow from this one
	}
	for _, b := range rejected {
		d.add(b.Dir, Inconclusive, "%s", g.WhyNotAccepted(b.proof.Evidence))
	}
	d.planned(g.Policy, run.Plan, proofs, c)
	d.required(g.Policy, run.Plan, proofs)
	if g.Policy.RequireDefaults {
		d.defaults(run.Plan)
	}
	d.NotTested = notTested(run.Plan, proofs)
	d.checkRequirements(g.Policy, proofs)
	d.checkUpgrade(g.Policy, proofs)
	d.selfTests(g.Policy, proofs)
	d.bounds(g.Policy, proofs)
	d.checkCosts(g.Policy, proofs)
	if g.Baseline != nil {
		d.pace(g.Baseline, proofs)
	}
	g.checkAttempts(&d, c, g.judgedRun(&d, c, all, proofs))
	if d = d.conclude(); d.Outcome == Inconclusive {
		d.Resume = g.commandsToGoOn(c, d.Build)
	}
	return d
}

// verify checks the signature, then the bundle. The returned proof is this harness's own judgement:
// by the claims of its catalogue, whatever the bundle claims.
func (g Gate) verify(dir string) (p *reports.Proof, manifest string, err error) {
	if g.Progress != nil {
		defer g.Progress(dir)()
	}
	v, err := attest.Verify(dir, g.Keys...)
	if err != nil {
		return nil, "", errors.New(strings.Join(v.Problems, "; "))
	}
	ev := v.Proof.Evidence
	if ev.NotRun != "" && !v.Sealed.History.Empty() {
		return nil, "", fmt.Errorf("the bundle says that %s was not run, but it contains a history", ev.Scenario)
	}
	if ev.Format != reports.EvidenceFormat {
		p, err = g.judgeLegacy(v)
		return p, v.Manifest, err
	}
	want, err := g.Catalogue(ev, v.Sealed.History)
	if err != nil {
		return nil, "", fmt.Errorf("the bundle cannot be checked: %w", err)
	}
	want.Claims = g.Policy.withAcceptedCosts(want.Claims)
	// Verification has just judged the history by the bundle's claims. They are usually those of the catalogue.
	own := *v.Proof
	if v.Recorded || !reflect.DeepEqual(ev.Claims, want.Claims) {
		own, err = v.Sealed.JudgeBy(want.Claims)
	}
	own.Evidence.Family = want.Family
	return &own, v.Manifest, err
}

// rejectedRun returns why the policy accepts no bundle about the build, or "". Negative controls test other builds.
func (g Gate) rejectedRun(rejected []judgedBundle, accepted map[string]*reports.Proof) string {
	for _, p := range accepted {
		if p.Evidence.Variant == "" {
			return ""
		}
	}
	for _, b := range rejected {
		if b.proof.Evidence.Variant == "" {
			return g.WhyNotAccepted(b.proof.Evidence)
		}
	}
	return ""
}

// WhyNotAccepted returns why the policy does not accept the backend, the age or the build of a scenario's run, or "".
func (g Gate) WhyNotAccepted(ev reports.Evidence) string {
	p, age := g.Policy, g.Now.Sub(ev.Started)
	switch {
	case len(p.AllowBackends) > 0 && !slices.Contains(p.AllowBackends, ev.Env.Backend):
		return fmt.Sprintf("The scenario ran on the backend %q; the policy allows %s.", ev.Env.Backend,
			strings.Join(p.AllowBackends, ", "))
	case age < -clockSlack:
		return fmt.Sprintf("The bundle's start time is in the future: %s.", ev.Started.UTC().Format(time.RFC3339))
	case p.MaxAge > 0 && age > p.MaxAge:
		return fmt.Sprintf("The bundle is %s old; the policy allows %s.", age.Round(time.Minute), p.MaxAge)
	case ev.Variant == "" && p.BuildKind != "" && ev.Build.Kind != p.BuildKind:
		return fmt.Sprintf("The run tested %s, not %s.", cmp.Or(ev.Build.Kind, "(nothing)"), p.BuildKind)
	case ev.Variant == "" && p.Build != "" && ev.Build.Digest != p.Build:
		return fmt.Sprintf("The run tested the binary %s, not %s.", cmp.Or(ev.Build.Digest, "(none)"), p.Build)
	}
	return ""
}

// planned demands that everything that the run planned has passed.
func (d *Decision) planned(policy Policy, plan reports.Plan, proofs map[string]*reports.Proof, c Choice) {
	if len(plan.Scenarios) == 0 {
		d.add("run", Inconclusive, "There is no valid bundle to check.")
	}
	for _, name := range plan.Scenarios {
		p := proofs[name]
		if p == nil {
			d.add(name, Inconclusive, "%s", c.whyMissing(plan.Run, name))
			continue
		}
		finality := ""
		if p.Status == reports.StatusInconclusive && !p.Unfinished() && !p.MayRerun() {
			finality = " This result cannot be replaced by resuming the run. " + afterAWholeNewRun
		}
		d.add(name, outcomeOf(policy, *p), "%s%s%s", p.Why, exitCaveat(p), finality)
	}
}

func outcomeOf(policy Policy, p reports.Proof) Outcome {
	switch {
	case p.Status == reports.StatusPass:
		return Passed
	case p.Status == reports.StatusFail && p.Evidence.Variant == "":
		return Failed // a negative control that fails otherwise than expected says nothing about the build
	case p.Status == reports.StatusNotRun && slices.ContainsFunc(policy.AllowNotRun,
		func(name string) bool { return matches(name, p) }):
		return Passed
	case p.Status == reports.StatusNotRun && policy.translation != "":
		return Passed // that format asks only for its requirements to have run
	}
	return Inconclusive
}

// matches reports whether a policy's name is the proof's scenario or its family.
func matches(name string, p reports.Proof) bool {
	return name == p.Evidence.Scenario || name == p.Evidence.Family
}

// required demands that the run included what the policy names. The runs of releases that had no regressions list none.
func (d *Decision) required(policy Policy, plan reports.Plan, proofs map[string]*reports.Proof) {
	names := slices.Clone(policy.Require)
	for _, name := range plan.Regressions {
		waived := plan.LeftOut[name] != "" && slices.Contains(policy.AllowNotRun, name)
		if policy.RequireRegressions && !waived && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, name := range names {
		passed := 0
		for _, p := range proofs {
			if matches(name, *p) && p.Status == reports.StatusPass {
				passed++
			}
		}
		switch {
		case passed > 0:
		case plan.LeftOut[name] != "":
			d.add("require "+name, Inconclusive, "The run skipped this scenario: %s.", plan.LeftOut[name])
		default:
			d.add("require "+name, Inconclusive, "No scenario of that name or family has passed in this run.")
		}
	}
}

// defaults demands that the run planned each default scenario of its harness. The runs of releases up to 0.5.0
// list none.
func (d *Decision) defaults(plan reports.Plan) {
	missing := slices.DeleteFunc(slices.Clone(plan.Defaults), func(name string) bool {
		return slices.Contains(plan.Scenarios, name)
	})
	if len(missing) > 0 {
		d.add("require_defaults", Inconclusive, "The run lacks %s. 'make gate' runs the missing scenarios.",
			strings.Join(missing, ", "))
	}
}

func notTested(plan reports.Plan, proofs map[string]*reports.Proof) map[string]string {
	reasons := map[string]string{}
	maps.Copy(reasons, plan.LeftOut)
	for name, p := range proofs {
		if p.Status == reports.StatusNotRun {
			reasons[name] = p.Evidence.NotRun
		}
	}
	return reasons
}

// selfTests demands that the checkers have detected enough corrupted histories.
func (d *Decision) selfTests(policy Policy, proofs map[string]*reports.Proof) {
	detected := 0
	for _, p := range proofs {
		for _, t := range p.SelfTests {
			if t.Detected {
				detected++
			}
		}
	}
	if detected < policy.MinSelfTests {
		d.add("self-tests", Inconclusive, "The checkers detected %d corrupted histories; the policy requires %d.",
			detected, policy.MinSelfTests)
	}
}

func (d *Decision) bounds(policy Policy, proofs map[string]*reports.Proof) {
	for _, b := range policy.Bounds {
		what := fmt.Sprintf("bound %s %s %s <= %g", b.Scenario, b.Claim, b.Figure, *b.Max)
		p := proofs[b.Scenario]
		if p == nil {
			d.add(what, Inconclusive, "The scenario has no valid bundle.")
			continue
		}
		o, why := within(b, p)
		d.add(what, o, "%s", why)
	}
}

func within(b Bound, p *reports.Proof) (Outcome, string) {
	i := claimIndex(p, b.Claim)
	if i < 0 {
		return Inconclusive, "The scenario has no such claim."
	}
	for _, f := range p.Claims[i].Result.Figures {
		if f.Name != b.Figure {
			continue
		}
		text := strings.TrimSpace(fmt.Sprintf("%g %s", f.Value, f.Unit))
		switch timing := f.Unit == "s" || f.Unit == "ms"; {
		case f.Value <= *b.Max:
			return Passed, text
		case timing && p.Evidence.Env.Clusters > 1:
			return Inconclusive, fmt.Sprintf("%s, but %d clusters shared the machine; run with --procs 1", text,
				p.Evidence.Env.Clusters)
		}
		return Failed, text
	}
	return Inconclusive, "The claim has no such measurement."
}

// pace compares the run with earlier ones. A single run says little about a single scenario, so
// that only a scenario that is certainly slower is a finding of its own.
func (d *Decision) pace(baseline stats.Samples, proofs map[string]*reports.Proof) {
	run := stats.Samples{}
	for _, p := range proofs {
		run.Add(p.Evidence.Name(), p.Timings())
	}
	rows := stats.Compare(baseline, run)
	if len(rows) == 0 {
		d.add("baseline", Inconclusive, "The run and the baseline have no scenario in common.")
	}
	outcomes := map[stats.Pace]Outcome{stats.Slower: Failed, stats.NotSlower: Passed,
		stats.NotEnoughData: Inconclusive}
	for _, r := range rows {
		if r.Scenario == stats.AllScenarios || r.Verdict == stats.Slower {
			d.add(r.Scenario+", "+r.What, outcomes[r.Verdict], "%s: %s", r.Verdict, r)
		}
	}
}

// conclude takes the worst finding. Without any finding nothing was shown.
func (d Decision) conclude() Decision {
	d.Outcome = Inconclusive
	if len(d.Findings) > 0 {
		d.Outcome = Passed
	}
	for _, f := range d.Findings {
		if f.Outcome.severity() > d.Outcome.severity() {
			d.Outcome = f.Outcome
		}
	}
	d.Exit = d.Outcome.ExitCode()
	return d
}

// Expand turns arguments into bundles. A folder that is no bundle stands for those directly below
// it, and must have all that its index lists. The folder of an earlier run stands for all of that run.
func Expand(args []string) ([]string, error) {
	var dirs []string
	for _, a := range args {
		if st, err := os.Stat(a); err != nil || !st.IsDir() {
			return nil, fmt.Errorf("%s is not a folder", a)
		}
		if bundle.Is(a) {
			dirs = append(dirs, a)
			continue
		}
		below, err := bundlesOf(a)
		if err != nil {
			return nil, err
		}
		if len(below) == 0 {
			return nil, fmt.Errorf("%s holds no proof bundle", a)
		}
		if err := checkListed(a); err != nil {
			return nil, err
		}
		dirs = append(dirs, below...)
	}
	return dirs, nil
}

func bundlesOf(folder string) ([]string, error) {
	if abs, err := filepath.Abs(folder); err == nil && filepath.Base(filepath.Dir(abs)) == outdir.RunsFolder {
		runs, err := outdir.Runs(filepath.Dir(filepath.Dir(abs)))
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(runs, func(r outdir.Run) bool { return r.Dir() == abs }); i >= 0 {
			return runs[i].Bundles(), nil
		}
	}
	return bundle.List(folder)
}

func checkListed(folder string) error {
	below, noBundles := bundle.List(folder)
	listed, noIndex := outdir.Listed(folder)
	for _, name := range listed {
		if full := filepath.Join(folder, name); !slices.Contains(below, full) {
			return fmt.Errorf("%s is missing; %s lists it", full, filepath.Join(folder, outdir.IndexJSON))
		}
	}
	return cmp.Or(noBundles, noIndex)
}

// BuildDigest reads a --build argument, which is a digest or the name of a file.
func BuildDigest(arg string) (digest string, err error) {
	if strings.HasPrefix(arg, "sha256:") {
		if !digestForm.MatchString(arg) {
			return "", fmt.Errorf("%w: build is %q; want sha256: and 64 hex digits", ErrPolicy, arg)
		}
		return arg, nil
	}
	f, err := os.Open(arg)
	if err != nil {
		return "", fmt.Errorf("read the build: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	s := sha256.New()
	if _, err := io.Copy(s, f); err != nil {
		return "", fmt.Errorf("read the build: %w", err)
	}
	return "sha256:" + hex.EncodeToString(s.Sum(nil)), nil
}

// Digest is the "sha256:<hex>" of a policy's file.
func Digest(policy []byte) string {
	s := sha256.Sum256(policy)
	return "sha256:" + hex.EncodeToString(s[:])
}
