// Package bisect finds the version of nats-server that broke or fixed something.
package bisect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// Options of [Run].
type Options struct {
	runner.Options // first seed, backend and folder

	Good, Bad string // releases, such as v2.10.24
	Claim     string // only this claim of the scenario counts; "" for all
	Tries     int    // seeds for each version
}

// bisected is a step of a bisection, as --json prints it.
type bisected struct {
	Version string `json:"version"`
	Verdict string `json:"verdict"` // "good", "bad" or "unknown"
	Why     string `json:"why"`
}

// Verdicts about a version.
const (
	versionGood    = "good"
	versionBad     = "bad"
	versionUnknown = "unknown"
)

// bisector judges versions with one scenario.
type bisector struct {
	*Options
	w        io.Writer
	note     func(format string, a ...any)
	releases runner.Releases
	bug      regress.PublishedBug // or a scenario of the catalogue, without signatures
	plan     *plan.Plan           // of a file; nil for none
	judged   map[string]bisected  // by version
	untested []bisected           // versions without a verdict, in the order in which they were tried
}

// Run finds the neighbouring versions between which the scenario, the published bug or the experiment
// of that name changes its result.
func Run(ctx context.Context, o *Options, name string, out io.Writer) error {
	b := &bisector{Options: o, w: out, note: o.Notes(out), judged: map[string]bisected{}}
	if err := b.choose(name); err != nil {
		return err
	}
	var err error
	if o.Out, err = filepath.Abs(o.Out); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	b.releases = runner.Releases{Options: o.Options, Log: io.Discard}
	return runner.WithLock(o.Out, func() error { return b.run(ctx) })
}

// choose finds the scenario, and the backend that can run it.
func (b *bisector) choose(name string) error {
	for _, v := range []string{b.Good, b.Bad} {
		if !semver.IsValid(v) {
			return fmt.Errorf("%q is not a release such as v2.10.24", v)
		}
	}
	if b.Tries < 1 || b.Good == b.Bad {
		return errors.New("--tries must be at least 1, and --good another version than --bad")
	}
	if slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name))) {
		p, err := planfile.Read(name, b.Bad)
		if err != nil {
			return err
		}
		if p.App != nil {
			return fmt.Errorf("%s has an application, which bisect does not start: use 'chaos run --server'", name)
		}
		b.plan, b.bug = &p, regress.PublishedBug{ID: p.Name, Scenario: p.Scenario()}
	} else if bugs, err := regress.SelectPublished(regress.PublishedBugs(), name); err == nil {
		b.bug = bugs[0]
	} else {
		list, err := scenarios.Select(scenarios.All(), name, false)
		if err != nil {
			return fmt.Errorf("%w; 'chaos track-record --list' has published bugs", err)
		}
		b.bug = regress.PublishedBug{ID: name, Scenario: list[0]}
	}
	sc := b.bug.Scenario
	if !scenarios.AppliesTo(cluster.NATSServer, sc) || sc.Mode.FromPreviousBuild || sc.Mode.SystemdHosts {
		return fmt.Errorf("%s does not test one release of nats-server", name)
	}
	if b.Backend == "auto" && program.Available() == nil && sc.Applies(cluster.NATSServer, inside.Missing()) == "" {
		b.Backend = inside.Name
	}
	return nil
}

func (b *bisector) run(ctx context.Context) error {
	b.note("%s (%s, up to %d runs of each version)", b.bug.Scenario.Doc, b.where(), b.Tries)
	for _, end := range []struct{ version, want string }{{b.Bad, versionBad}, {b.Good, versionGood}} {
		s, err := b.judge(ctx, end.version)
		if ctx.Err() != nil {
			return reports.StatusInconclusive.Errorf("interrupted")
		}
		if err != nil {
			return err
		}
		if s.Verdict == versionUnknown {
			return reports.StatusInconclusive.Errorf("could not test %s; name another version. %s", end.version, s.Why)
		}
		if s.Verdict != end.want {
			return reports.StatusInconclusive.Errorf("%s is %s, not %s: name another version, or more seeds with --tries",
				end.version, s.Verdict, end.want)
		}
	}
	older, newer := b.Bad, b.Good
	if semver.Compare(older, newer) > 0 {
		older, newer = newer, older
	}
	return b.search(ctx, span{older: older, newer: newer})
}

func (b *bisector) where() string {
	if runner.Simulated(b.Backend) {
		return "simulated machines"
	}
	return "backend " + b.Backend
}

// A span is a range of versions in which the verdict changes.
type span struct {
	older, newer string   // both have a verdict
	untested     []string // versions in between without a verdict; the change may be in any of them
}

// describe says where the change is. verdict is the newer version's verdict, and noun is "release" or "version".
func (s span) describe(verdict, noun string) string {
	if len(s.untested) == 0 {
		return fmt.Sprintf("%s is the first %s %s, after %s", s.newer, verdict, noun, s.older)
	}
	return fmt.Sprintf("the first %s %s after %s is %s or one that could not be tested (%s)", verdict, noun, s.older,
		s.newer, strings.Join(s.untested, ", "))
}

// search narrows the range with releases, then with release candidates, then with commits, and at
// last with those of a merged branch.
func (b *bisector) search(ctx context.Context, s span) error {
	opts := program.Options{}
	released := false
	commits := func() ([]string, error) { return program.Commits(ctx, s.older, s.newer, opts) }
	for _, between := range []func() ([]string, error){
		func() ([]string, error) { return program.Versions(ctx, s.older, s.newer, false, opts) },
		func() ([]string, error) { return program.Versions(ctx, s.older, s.newer, true, opts) },
		commits, commits,
	} {
		versions, err := between()
		if err == nil && len(versions) > 0 {
			s, err = narrow(s.older, s.newer, versions, func(version string) (string, error) {
				result, err := b.judge(ctx, version)
				return result.Verdict, err
			}, b.older())
		}
		switch {
		case ctx.Err() != nil:
			return reports.StatusInconclusive.Errorf("interrupted between %s and %s", s.older, s.newer)
		case errors.Is(err, program.ErrUnavailable) && !released:
			return reports.StatusInconclusive.Errorf("could not test the releases between %s and %s: %w",
				s.older, s.newer, err)
		case errors.Is(err, program.ErrUnavailable):
			b.note("commits cannot be tested here: %v", err)
			return b.conclude(ctx, s)
		case err != nil:
			return err
		case !released:
			released = true
			b.note("%s", s.describe(b.changed(), "release"))
		}
	}
	return b.conclude(ctx, s)
}

// changed is the verdict about the newer end of the range.
func (b *bisector) changed() string {
	if b.older() == versionGood {
		return versionBad
	}
	return versionGood
}

// older is the verdict about the older end of the range.
func (b *bisector) older() string {
	if semver.Compare(b.Good, b.Bad) < 0 {
		return versionGood
	}
	return versionBad
}

// narrow returns the smallest span in which the verdict changes. It skips versions that cannot be judged. After an
// error it returns the span so far.
func narrow(older, newer string, between []string, judge func(version string) (verdict string, err error),
	verdictOfOlder string) (span, error) {
	s := span{older: older, newer: newer, untested: between}
	for candidates := between; len(candidates) > 0; {
		i := len(candidates) / 2
		version := candidates[i]
		verdict, err := judge(version)
		switch at := slices.Index(s.untested, version); {
		case err != nil:
			return s, err
		case verdict == versionUnknown:
			candidates = slices.Delete(slices.Clone(candidates), i, i+1)
		case verdict == verdictOfOlder:
			s.older, s.untested = version, s.untested[at+1:]
			candidates = candidates[i+1:]
		default:
			s.newer, s.untested = version, s.untested[:at]
			candidates = candidates[:i]
		}
	}
	return s, nil
}

// judge runs the scenario on a version, until a seed shows that it is bad.
func (b *bisector) judge(ctx context.Context, version string) (s bisected, err error) {
	if earlier, ok := b.judged[version]; ok { // each stage of the search lists the untested versions again
		return earlier, nil
	}
	s = bisected{Version: version, Verdict: versionUnknown}
	release := version
	if !semver.IsValid(version) {
		if release, err = program.VersionOfCommit(ctx, version, program.Options{}); err != nil {
			return s, err
		}
	}
	b.note("testing %s", version)
	if err := b.try(ctx, release, &s); err != nil {
		return s, err
	}
	b.judged[version] = s
	if s.Verdict == versionUnknown {
		b.untested = append(b.untested, s)
	}
	if b.JSON {
		return s, json.NewEncoder(b.w).Encode(s)
	}
	b.note("%s is %s. %s", s.Version, strings.ToUpper(s.Verdict), s.Why)
	return s, nil
}

// try runs the seeds. A release that cannot be downloaded stays unknown.
func (b *bisector) try(ctx context.Context, release string, s *bisected) error {
	good := 0
	for seed := b.Seed; seed < b.Seed+uint64(b.Tries); seed++ {
		p, err := b.runOnce(ctx, release, seed)
		if errors.Is(err, program.ErrUnavailable) {
			s.Why = err.Error()
			return nil
		}
		if err != nil {
			return err
		}
		switch verdict, why := b.verdict(p); verdict {
		case versionBad:
			s.Verdict, s.Why = verdict, fmt.Sprintf("Seed %d: %s", seed, why)
			return nil
		case versionGood:
			good++
			s.Verdict, s.Why = verdict, fmt.Sprintf("%d of %d seeds pass.", good, b.Tries)
		default:
			if good == 0 {
				s.Why = fmt.Sprintf("Seed %d: %s", seed, why)
			}
		}
	}
	return nil
}

func (b *bisector) runOnce(ctx context.Context, release string, seed uint64) (reports.Proof, error) {
	out := filepath.Join(b.Out, b.bug.ID+"-"+release)
	if b.plan == nil {
		return b.releases.Run(ctx, release, b.bug.Scenario, seed, b.bug.Sync, out)
	}
	p := *b.plan
	p.Server, p.Command = release, p.Command+" --server "+release
	return b.releases.RunPlan(ctx, p, seed, out)
}

// verdict tells what one run shows.
func (b *bisector) verdict(p reports.Proof) (verdict, why string) {
	signatures := b.bug.Signatures
	if b.Claim != "" {
		signatures = nil
	}
	if len(p.Evidence.Errors) > 0 || p.Status == reports.StatusNotRun {
		return versionUnknown, p.Why
	}
	if len(signatures) > 0 {
		f := b.bug.Judge(p)
		verdicts := map[regress.Outcome]string{regress.Reproduced: versionBad, regress.Clean: versionGood,
			regress.SafeDegraded: versionGood, regress.NotReproduced: versionUnknown}
		return verdicts[f.Outcome], f.Reason
	}
	for _, c := range p.Claims {
		if c.Claim.ID == b.Claim {
			return verdictOf(c.Result.Verdict), c.Result.Reason
		}
	}
	if b.Claim != "" {
		return versionUnknown, "The scenario does not claim " + b.Claim + "."
	}
	all := map[reports.Status]check.Verdict{reports.StatusPass: check.Pass, reports.StatusFail: check.Fail}
	return verdictOf(all[p.Status]), p.Why
}

func verdictOf(v check.Verdict) string {
	switch v {
	case check.Pass:
		return versionGood
	case check.Fail:
		return versionBad
	}
	return versionUnknown
}

// conclude prints the span, the address of its difference, and every version that could not be tested.
func (b *bisector) conclude(ctx context.Context, s span) error {
	older, newer := s.older, s.newer
	subject := ""
	if !semver.IsValid(newer) {
		var err error
		if subject, err = program.Subject(ctx, newer, program.Options{}); err != nil {
			return err
		}
	}
	result := struct {
		Last    string `json:"last"`              // the last version before the change
		First   string `json:"first"`             // the first one with it
		Verdict string `json:"verdict"`           // about the first
		Subject string `json:"subject,omitempty"` // of the first, if it is a commit
		Compare string `json:"compare"`
		// Untested are the versions between Last and First that have no verdict. The change may be in any of them.
		Untested []string `json:"untested,omitempty"`
	}{older, newer, b.changed(), subject, program.Repository + "/compare/" + older + "..." + newer, s.untested}
	if b.JSON {
		return json.NewEncoder(b.w).Encode(result)
	}
	if subject != "" {
		subject += "\n"
	}
	var untested strings.Builder
	for _, u := range b.untested {
		_, _ = fmt.Fprintf(&untested, "could not test %s: %s\n", u.Version, text.OneLine(u.Why))
	}
	_, err := fmt.Fprintf(b.w, "\n%s%s:\n%s%s\n", &untested, s.describe(result.Verdict, "version"), subject,
		result.Compare)
	return err
}
