package explore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// FindingFormat names the layout of a finding.
const FindingFormat = "unibus-finding/4"

// scriptFormat is that of a finding whose plan has a script.
const scriptFormat = "unibus-finding/5"

// A Finding is a run that fails, small enough for an issue. It gives the same run on every machine,
// as long as the build and the toolchain are the same.
type Finding struct {
	Format string `json:"format"`
	Target
	Digest string `json:"digest"` // of the build as a module for the simulation
	Hash   string `json:"hash"`   // of the whole run
	Failure
	Cause string `json:"cause,omitempty"` // see [Result.Cause]; older findings have none
	// Identity is what another run must share to fail in the same way. It is nil if an older finding does not tell.
	Identity *Identity `json:"identity,omitempty"`
	// Server is the build with the version that it states, if Build is a folder.
	Server  string `json:"server,omitempty"`
	Promise string `json:"promise,omitempty"` // that is broken, and who makes it
	// Errors are the last warnings and errors of each node before the failure: "n1: ...".
	Errors []string `json:"errors,omitempty"`
	Known  string   `json:"known,omitempty"` // see [Result.Known]
	// Resembles is the known bug whose signature a loss in a user's experiment has. Unlike Known, it excuses nothing.
	Resembles string `json:"resembles,omitempty"`
	Fix       string `json:"fix,omitempty"` // that usually mends an application
	// App is a digest of the applications, with their arguments and variables; "" for none.
	App string `json:"app,omitempty"`
	// Baseline is what the build of [Setup.Against] does: "passes", "fails too", "undecided" or
	// "undecided, but accepted".
	Baseline string `json:"baseline,omitempty"`
	Against  string `json:"against,omitempty"` // names that build
	// Loss is set if membershipd lost or altered acknowledged data or undid a removal, and the reviewed list has no
	// entry for that. Neither the baseline nor a known bug excuses it.
	Loss bool `json:"loss,omitempty"`
	// Repeats is how often a shrunk or compared finding fails with other random events: "7 of 10".
	Repeats string `json:"repeats,omitempty"`
	Run

	example bool // it is a further one of its cause
}

// stored is a finding as its file has it: the steps are in a plan.
type stored struct {
	Finding
	Plan   *plan.Plan `json:"plan,omitempty"`
	Faults []v3Fault  `json:"faults,omitempty"` // in place of Plan up to format 3
}

// encode returns the content of the finding's file. That of an experiment is named, and not copied:
// its configuration may have secrets.
func (f Finding) encode() ([]byte, error) {
	p, err := f.Plan()
	if err != nil && f.Experiment == "" {
		return nil, err
	}
	if p = p.Redacted(); f.Experiment != "" {
		if err != nil { // only a replay needs the file
			p = f.planOn(plan.Plan{})
		}
		p.Objects, p.Workloads, p.LeftOut = nil, nil, nil
		p.RedactedParts = append(p.RedactedParts, "the streams, consumers and clients of "+filepath.Base(f.Experiment))
	}
	f.Format, f.Steps = FindingFormat, nil
	if f.script != nil {
		f.Format = scriptFormat
	}
	b, err := json.MarshalIndent(stored{Finding: f, Plan: &p}, "", " ")
	return append(b, '\n'), err
}

// Finding describes one failure of a run.
func (s Setup) Finding(r Result, f Failure) Finding {
	seen := r.symptoms[f]
	found := Finding{Format: FindingFormat, Target: s.Target, Digest: s.job.Build.Digest, Hash: r.Hash, Failure: f,
		Cause: seen.cause, Promise: seen.promise, Errors: seen.errors, Known: r.Known(f), Fix: seen.fix, App: s.appDigest,
		Run: r.Run, Baseline: r.compared[f].verdict, Repeats: r.compared[f].String(), Loss: seen.loss}
	found.Identity = new(seen.identity)
	found.FailoverAfter = s.failoverAfter()
	if seen.lossInExperiment {
		found.Resembles = seen.known
	}
	if r.Run.script != nil && r.history != nil {
		found.script = new(r.Run.script.WithAnswers(r.history, seen.ops))
	}
	if s.baseline != nil {
		found.Against = s.baseline.Build
	}
	if r.build != s.Build {
		found.Server = r.build
	}
	return found
}

// Explanation is what a reader needs after the detail: the promise, the plan, and each node's last
// error.
func (f Finding) Explanation() (lines []string) {
	if f.Promise != "" {
		lines = append(lines, "promise: "+f.Promise)
	}
	if f.Repeats != "" {
		lines = append(lines, "repeats: "+f.Repeats)
	}
	if f.Loss && f.Baseline != "" && f.Baseline != baselinePasses {
		lines = append(lines, "loss:    baseline "+f.Baseline+", but only an accepted failure may harm data")
	}
	if f.Resembles != "" {
		lines = append(lines, "like:    the known bug "+DescribeBug(f.Resembles))
	}
	if after := f.failoverFlag(); after != 0 {
		lines = append(lines, "flags:   --failover-after "+after.String())
	}
	if f.Fix != "" {
		lines = append(lines, "fix:     "+f.Fix)
	}
	lines = append(lines, "plan:    "+strings.Join(f.Circumstances(), ", "))
	for _, step := range f.Lines() {
		lines = append(lines, "        "+step)
	}
	for i, line := range f.Errors {
		if node, _, _ := strings.Cut(line, " "); i+1 == len(f.Errors) || !strings.HasPrefix(f.Errors[i+1], node) {
			lines = append(lines, "error:   "+line)
		}
	}
	return lines
}

// FindingFile is where a folder has the first finding with a [Failure.Name].
func FindingFile(dir, name string) string { return filepath.Join(dir, filepath.Base(name+".json")) }

// Write saves the finding.
func (f Finding) Write(file string) error {
	b, err := f.encode()
	if err := cmp.Or(err, os.MkdirAll(filepath.Dir(file), 0o755)); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return os.WriteFile(file, b, 0o644)
}

// Save writes the finding to a new file in a folder, and returns its path: NAME.json, NAME-2.json
// and so on, known-BUG.json, or aside-NAME.json.
// A file that has this very finding is not written again.
func (f Finding) Save(dir string) (string, error) {
	b, err := f.encode()
	if err := cmp.Or(err, os.MkdirAll(dir, 0o755)); err != nil {
		return "", fmt.Errorf("save a finding: %w", err)
	}
	name := f.Name()
	if f.Known != "" {
		name = "known-" + f.Known
	} else if f.SetAside() {
		name = "aside-" + name
	}
	for n, path := 2, FindingFile(dir, name); ; n, path = n+1, FindingFile(dir, fmt.Sprintf("%s-%d", name, n)) {
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			_, err = file.Write(b)
			return path, errors.Join(err, file.Close())
		}
		if !errors.Is(err, os.ErrExist) {
			return "", fmt.Errorf("save a finding: %w", err)
		}
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, b) {
			return path, nil
		}
	}
}

// IsFinding reports whether a file says that it is a finding, of whatever version.
func IsFinding(file string) bool {
	var head struct {
		Format string `json:"format"`
	}
	b, err := spelling.ReadFile(file, plan.MaxBytes)
	return err == nil && json.Unmarshal(b, &head) == nil && strings.HasPrefix(head.Format, "unibus-finding/")
}

// ReadFinding reads what Write has written, also in earlier versions. Of the plan it takes the steps
// that have a time. The rest of the plan follows from the target, the stage and the workloads.
func ReadFinding(file string) (Finding, error) {
	var s stored
	if err := readJSON(file, &s); err != nil {
		return s.Finding, err
	}
	s.upgradeV2()
	if !slices.Contains([]string{formatV3, FindingFormat, scriptFormat}, s.Format) {
		return s.Finding, fmt.Errorf("%s has the format %q, this version reads %q", file, s.Format, FindingFormat)
	}
	f, err := s.decode()
	if err != nil {
		return f, fmt.Errorf("%s: %w", file, err)
	}
	return f, nil
}

func (s stored) decode() (f Finding, err error) {
	f = s.Finding
	f.Format = FindingFormat
	if f.Identity == nil {
		f.Identity = identityFromSentences(f)
	}
	f.withoutApp = f.Experiment != "" && f.App == ""
	if err := f.checkNodes(); err != nil {
		return f, err
	}
	p, unread := f.plan()
	if f.FailoverAfter, err = f.storedFailover(p.ServerKind()); err != nil {
		return f, err
	}
	if s.Plan != nil {
		f.script = s.Plan.Script
		for _, step := range splitByNode(renameDamageKey(s.Plan.Steps, damageKeyInPlan, damageKeyInRun)) {
			if step.At == nil && (!planner.IsFault(step) || isPrepared(step)) {
				continue
			}
			if len(step.Args) > 0 {
				step = step.WithArgs(step.Args) // without the indentation
			}
			f.Steps = append(f.Steps, step)
		}
	}
	if unread != nil { // only a replay needs the experiment
		p.Topology = cluster.Single(cluster.DefaultSize, 0)
	}
	converted, err := v3Steps(s.Faults, p.Topology.Members())
	if err != nil {
		return f, err
	}
	f.Steps = append(f.Steps, converted...)
	if err := f.check(p.Topology); err != nil && unread == nil {
		return f, err
	}
	return f, nil
}

func writeJSON(file string, v any) error {
	b, err := json.MarshalIndent(v, "", " ")
	if err := cmp.Or(err, os.MkdirAll(filepath.Dir(file), 0o755)); err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return os.WriteFile(file, append(b, '\n'), 0o644)
}

func readJSON(file string, v any) error {
	b, err := spelling.ReadFile(file, plan.MaxBytes)
	if err != nil {
		return err
	}
	if err := history.DecodeJSON(b, v); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return nil
}

// ErrPasses means that a finding does not fail here.
var ErrPasses = errors.New("this run does not fail in the same way")

// Output says what a replay writes. None of it changes the run.
type Output struct {
	Log     io.Writer // receives the output of all machines; nil for none
	Traffic bool      // Log also receives all that the machines send each other
	Dir     string    // for a bundle with a report; "" for none
}

// login is the line of the NATS protocol that has passwords and tokens.
var login = regexp.MustCompile(`CONNECT \{[^\r]*`)

// logSegment writes one line, which begins like those of the machines.
func (o Output) logSegment(s simulation.Segment) {
	data := login.ReplaceAll(s.Data, []byte("CONNECT {...}"))
	_, _ = fmt.Fprintf(o.Log, "%12.6f %s > %s %q\n", s.At.Seconds(), s.From, s.To, data) // as the world does
}

// Replay repeats the run of a finding. It returns ErrPasses if no failure of the run has the
// finding's name; [Result.Same] also compares the identity.
func Replay(ctx context.Context, s Setup, f Finding, out Output) (Result, error) {
	began, obs := time.Now(), observer{}
	if out.Dir != "" {
		obs.ended = func(w *simulation.World) error { return s.writeBundle(simulated.HarnessOf(w), f, out.Dir, began) }
	}
	p, err := newPlayer(ctx, s, f.Start, out)
	if err != nil {
		return Result{}, err
	}
	res, err := p.repeat(ctx, f.Run, obs)
	if err == nil && res.Like(f.Failure) == nil {
		err = ErrPasses
	}
	return res, err
}
