package explore

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// This file uses exploration, the search for failures in simulated runs, to test 'chaos check' itself (see
// [Target.Checkup]). A run's claims are the statements that are checked at its end. They say whether the cluster ended
// healthy, so they serve as an oracle: 'chaos check' must report nothing critical after a run that passed, and
// something critical after a run that ended diverged or stuck. 'chaos check' runs as a program (the checker) in a copy
// of the simulated world, so it cannot affect the run.
//
// An alarm after a run that passed may be correct, because no claim checks states such as an account over its
// limit. 'chaos check' is known to miss streams that are gone, damaged files, stalled push consumers, differing
// redelivery counts, and a meta group that counts too few members.

// The commands that an exploration runs in the simulation, besides the server.
const (
	HarnessPackage = simulated.HarnessPackage      // runs the clients and the faults
	CheckerPackage = "./scenarios/explore/checker" // runs the checks of 'chaos check'
)

const (
	// checkupClaimID fails if 'chaos check' and the other claims disagree about the end of a run.
	checkupClaimID = "check-agrees"
	reportFile     = "/checkup.json"
	checkerTimeout = 5 * time.Minute
)

// Checkups counts how often 'chaos check' agreed with the claims; see [Target.Checkup]. A run ended well if no claim
// failed or was inconclusive, and the run was not one that corrupts files. Checkups omits runs that have no report, and
// runs that ended neither well nor diverged or stuck.
type Checkups struct {
	Well   int `json:"ended_well"`
	Alarms int `json:"alarms"`       // runs in Well with a critical finding (false positives)
	Broken int `json:"ended_broken"` // diverged or stuck
	Missed int `json:"missed"`       // runs in Broken without a critical finding (false negatives)
}

func (c Checkups) plus(o Checkups) Checkups {
	return Checkups{Well: c.Well + o.Well, Alarms: c.Alarms + o.Alarms, Broken: c.Broken + o.Broken,
		Missed: c.Missed + o.Missed}
}

func (c Checkups) String() string {
	return fmt.Sprintf("chaos check was critical in %d of %s that ended well, and in %d of %d that ended "+
		"diverged or stuck", c.Alarms, english.Plural(c.Well, "run", ""), c.Broken-c.Missed, c.Broken)
}

func loadChecker(ctx context.Context, opts program.Options) (*simulation.Program, error) {
	file, err := program.Module(ctx, CheckerPackage, opts)
	if err != nil {
		return nil, err
	}
	return simulation.LoadFile(ctx, file)
}

// finalSnapshot captures a snapshot of the whole simulation when the harness, the simulated machine that runs the
// clients, reaches guest.CheckPhase.
type finalSnapshot struct {
	reached  bool
	snapshot *simulation.Snapshot
}

// observeProgress notes whether the harness has reached the phase.
func (s *finalSnapshot) observeProgress(at engine.Progress) {
	s.reached = s.reached || at.Phase == guest.CheckPhase
}

// captureIfReached takes the snapshot once the phase has been reached. observeProgress cannot take it: the harness
// reports its progress during a simulation event, and a snapshot must be taken between events.
func (s *finalSnapshot) captureIfReached(w *simulation.World) {
	if s.reached && s.snapshot == nil {
		s.snapshot = w.Snapshot()
	}
}

// runChecker replaces the harness with the checker in a copy of the snapshot, and returns the checker's report.
func (p *player) runChecker(ctx context.Context, end *simulation.Snapshot) (*checkup.Report, error) {
	w, err := end.Branch(p.job.Seed)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	w.OnSend, w.OnSegment = nil, nil // the run's Raft monitor must not see the copy's traffic
	if p.out.Traffic {
		w.OnSegment = p.out.logSegment
	}
	machine := simulated.HarnessOf(w)
	output := &simulated.Output{}
	machine.Kill()
	machine.Name = "checker"
	machine.Program = p.checker
	machine.OnLine = output.Line
	machine.Args = []string{"checker", guest.LoginsFile, reportFile}
	if err := machine.Start(); err != nil {
		return nil, err
	}
	for limit := w.Now() + checkerTimeout; machine.Running() && w.Now() < limit && ctx.Err() == nil; {
		w.RunUntil(timeSlice, func() bool { return !machine.Running() })
	}
	if machine.Running() {
		return nil, fmt.Errorf("it has not ended after %v", checkerTimeout)
	}
	b, err := machine.Root.Read(reportFile)
	if err != nil {
		return nil, fmt.Errorf("it failed: %s", strings.TrimSpace(output.Text()))
	}
	report := &checkup.Report{}
	return report, json.Unmarshal(b, report)
}

// divergedOrStuck reports whether f is visible in the cluster's final state, where 'chaos check' could detect
// it. Most other failures show only in the clients' history.
func (f Failure) divergedOrStuck() bool {
	if f.Claim == raftClaimID { // the Raft monitor reports violations whether or not they have left a trace
		return false
	}
	if f.Claim == "converged" || f.Claim == "replicas-agree" || strings.HasSuffix(f.Claim, "-recovers") {
		return true
	}
	return strings.HasSuffix(f.Code, "-stalled") || strings.HasSuffix(f.Code, "-diverged")
}

// checkCheckupReport adds a failure if the result of runChecker disagrees with the other claims, which must already
// have been checked.
func (r *Result) checkCheckupReport(report *checkup.Report, err error) {
	r.Checkup = report
	r.Claims = append(r.Claims, checkupClaimID)
	brokenIndex := slices.IndexFunc(r.Failed, Failure.divergedOrStuck)
	inconclusive := len(r.Open) > 0
	damagedOnPurpose := r.Run.Corrupts
	endedWell := len(r.Failed) == 0 && !inconclusive && !damagedOnPurpose
	switch {
	case err != nil && endedWell:
		cause := withoutRunDetails(err.Error())
		r.failCheckup("no-report", symptom{cause: cause, identity: Identity{Quote: cause},
			detail: "chaos check has no report, because " + err.Error() + "."})
	case err != nil:
		r.notExamined = append(r.notExamined, "What chaos check says of a run, because "+withoutRunDetails(err.Error())+".")
	case endedWell:
		r.expectNothingCritical(report)
	case brokenIndex >= 0:
		r.expectCritical(report, r.Failed[brokenIndex])
	}
}

// expectNothingCritical checks the report of a run that ended well for false positives.
func (r *Result) expectNothingCritical(report *checkup.Report) {
	r.checkups = Checkups{Well: 1}
	for _, f := range report.Findings {
		if f.Severity == checkup.Critical {
			r.checkups.Alarms = 1
			r.failCheckup("alarm", symptom{cause: f.ID, identity: Identity{Facts: f.ID},
				detail: fmt.Sprintf("All other claims hold, but chaos check finds %s: %s %s",
					f.ID, f.Problem, strings.Join(f.Evidence, "; "))})
		}
	}
}

// expectCritical checks the report of a run that ended diverged or stuck, with failure f, for a false negative.
func (r *Result) expectCritical(report *checkup.Report, f Failure) {
	r.checkups = Checkups{Broken: 1}
	if hasCritical := report.Worst(checkup.Critical); !hasCritical {
		r.checkups.Missed = 1
		missed := r.symptoms[f].identity
		missed.Facts = joinFacts(append(strings.Fields(missed.Facts), f.Code)...)
		r.failCheckup("missed", symptom{cause: r.Cause(f), identity: missed,
			detail: fmt.Sprintf("chaos check finds nothing critical, but %s fails: %s", f.Claim, f.Detail)})
	}
}

// failCheckup adds a failure of checkupClaimID. Unlike [Result.fail], it does not look for a matching known bug.
func (r *Result) failCheckup(code string, s symptom) {
	if r.symptoms == nil {
		r.symptoms = map[Failure]symptom{}
	}
	f := Failure{Claim: checkupClaimID, Code: code, Detail: s.detail}
	r.Failed = append(r.Failed, f)
	r.symptoms[f] = s
}
