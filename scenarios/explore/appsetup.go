package explore

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Exploration runs random faults against a cluster, and groups the failures that it finds. This file has what differs
// when the experiment includes a user's own application: building it, the faults that apply, and how its failures are
// described.

func (s Setup) hasApp() bool { return s.file.App != nil }

// buildApps builds the applications of the experiment, if it has any.
func (s *Setup) buildApps(ctx context.Context, opts program.Options) (err error) {
	if !s.hasApp() {
		return nil
	}
	if s.file.App, s.job.Apps, err = s.file.App.Build(ctx, opts); err != nil {
		return err
	}
	// Findings store this digest, so that AppChange can tell when the application has changed.
	b, err := json.Marshal(s.file.App)
	s.appDigest = fmt.Sprintf("%.4x", sha256.Sum256(b))
	return err
}

// AppChange returns a note for the user if the application has changed since f was found, and otherwise "".
func (s Setup) AppChange(f Finding) string {
	if f.App == s.appDigest {
		return ""
	}
	return "the application has changed since this finding: its source, its keys in the file, a variable that it " +
		"inherits, or the Go that compiles it"
}

// forApps restricts the options to the only stage (state of the cluster when the faults begin) that applications
// support. The notes tell the user which faults are omitted by default.
func (o Options) forApps() (_ Options, notes []string, _ error) {
	if len(without(o.Stages, Running)) > 0 {
		return o, nil, fmt.Errorf("an application supports only the stage %s, because faults begin once it is up", Running)
	}
	o.Stages = []string{Running}
	if len(o.Verbs) == 0 { // the user has not chosen any faults
		notes = []string{"with an application, faults of disks, clocks and memory are injected only if --faults names them"}
	}
	return o, notes, nil
}

// defaultVerbs returns the faults to use when the options name none. With an application they exclude disk, clock
// and resource faults: no application can compensate for a server that loses acknowledged messages, or forgets
// their IDs because its clock jumps.
func (s Setup) defaultVerbs() []string {
	usual, _ := Verbs()
	if !s.hasApp() {
		return usual
	}
	usual = slices.DeleteFunc(usual, func(verb string) bool {
		d, _ := faults.Lookup(verb)
		return d.Group == "disk" || d.Group == "clock" || d.Group == "resources"
	})
	return append(usual, AppVerbs()...)
}

// AppVerbs returns the names of the faults that exploration can inject into an experiment's applications.
func AppVerbs() []string {
	return slices.DeleteFunc(planner.PickableVerbs(), func(verb string) bool {
		d, _ := faults.Lookup(verb)
		return d.On != faults.OnApp
	})
}

// conflictsOnApp reports whether a and b overlap on one application instance and would undo each other.
func conflictsOnApp(a, b engine.StepSpec) bool {
	if a.Target.App != b.Target.App || !planner.Overlap(a, b) {
		return false
	}
	bothHaveDuration := a.For > 0 && b.For > 0
	return a.Verb == b.Verb || bothHaveDuration
}

func isAppClaim(id string) bool { return strings.HasPrefix(id, "app-") }

// appSymptom describes a failed claim about an application. The claim and the code identify such a failure by
// themselves, so its identity is zero.
func appSymptom(c reports.Claim, res check.Result) symptom {
	s := symptom{detail: detail(res), promise: c.Text, fix: res.Fix}
	s.cause = "not true: " + strings.TrimSuffix(c.Text, ".")
	if c.Spec.Checker == (check.Application{}).Name() {
		s.promise = res.Promise
	}
	return s
}

// exampleSeparator separates a warning from its example, which differs from run to run. The summary keeps one example
// of each warning.
const exampleSeparator = " First: "

func warning(c reports.Claim, w check.Warning) string {
	text := fmt.Sprintf("warning of %s (%s): %s. %s", c.ID, w.Code, withoutRunDetails(w.Reason), w.Fix)
	if len(w.Witnesses) > 0 {
		text += exampleSeparator + w.Witnesses[0].Text
	}
	return text
}
