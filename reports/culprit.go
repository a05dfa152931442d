package reports

import (
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
)

// This file decides who is responsible for a scenario that did not pass. The answer is stored in the journal, and
// decides both whether the scenario may be rerun and whether the deploy gate holds the attempt against the build.
//
// The rule is that the build is responsible, unless there is evidence of another cause. An inconclusive result is no
// such evidence: a cluster that hangs also leaves too little to check. If a rerun could replace that result, a rare
// hang would pass the gate on the second try.

// A Culprit is who is responsible for a scenario that did not pass.
type Culprit string

// The culprits. A scenario that passed or did not run has none.
const (
	// CulpritBuild is the build under test.
	CulpritBuild Culprit = "build"
	// CulpritMachine is a stall or a [MachineProblem], which the harness has measured outside the nodes.
	CulpritMachine Culprit = "machine"
	// CulpritInterrupt is whoever stopped the harness.
	CulpritInterrupt Culprit = "interrupt"
	// CulpritApplication is the user's application, if one of its claims does not hold and no claim about the cluster has
	// failed.
	CulpritApplication Culprit = "application"
	// CulpritExperiment means that the cluster did not do what a user's experiment file expects, but gave no wrong
	// answer and lost no data that it could have kept. Either the build or the file is wrong.
	CulpritExperiment Culprit = "experiment"
)

// ExperimentFamily is the family of a user's file that runs by itself, and not as one of a run's regression tests.
const ExperimentFamily = "experiment"

// A MachineProblem is trouble outside the nodes that keeps a correct cluster from working, such as a disk that another
// program has filled.
type MachineProblem struct {
	Reason string `json:"reason"`
	Since  int64  `json:"since"` // the earliest time at which it can have begun, in ns of the history
}

// Culprit returns who is responsible for the result, or "" if the scenario passed or did not run.
func (p Proof) Culprit() Culprit {
	ev, excusable := p.Evidence, !p.ShowsFailure()
	clusterFailures := slices.DeleteFunc(p.Failed(), func(r ClaimResult) bool { return r.Claim.AboutApp() })
	appIsInDoubt := func(r ClaimResult) bool { return r.Claim.AboutApp() && r.Harm() != HarmNone && !p.CutOff(r) }
	switch {
	case !p.Doubtful():
		return ""
	case excusable && ev.Interrupted:
		return CulpritInterrupt
	case excusable && (ev.MachineProblem != nil || p.Stalled()):
		return CulpritMachine
	case len(clusterFailures) == 0 && slices.ContainsFunc(p.Claims, appIsInDoubt):
		return CulpritApplication
	case ev.Family == ExperimentFamily && !slices.ContainsFunc(clusterFailures, ClaimResult.provesServerBug):
		return CulpritExperiment
	}
	return CulpritBuild
}

// provesServerBug reports whether a failed claim is independent of what the scenario's author expects.
func (r ClaimResult) provesServerBug() bool {
	followsFromFile := r.IsMeasured() || r.Result.Unavoidable
	return r.Harm() < check.HarmOutage && !followsFromFile || r.isSilence()
}

// isSilence reports whether the cluster left a request unanswered while no fault was active.
func (r ClaimResult) isSilence() bool {
	return r.Claim.Spec.Checker == check.Answered{}.Name() && r.Harm() == check.HarmOutage
}

// ShowsFailure reports whether a claim has failed in a way that no error of the harness or the machine explains.
//
// Such an error makes a proof inconclusive, because it can explain an outage, or replicas that had no time to catch up.
// It cannot explain a crash, data loss, a wrong answer, or an outage that came before the error.
func (p Proof) ShowsFailure() bool {
	return p.Status == StatusFail || slices.ContainsFunc(p.Claims, func(r ClaimResult) bool {
		comparedTooSoon := r.Claim.Spec.Checker == check.ReplicaAgreement{}.Name() && p.EndedEarly()
		// Lower is graver: crashes, lost or altered data and wrong answers rank below HarmOutage.
		grave := r.Harm() < check.HarmOutage || r.isSilence()
		problem := p.Evidence.MachineProblem
		return grave && !comparedTooSoon && !problem.explains(r) || problem.cameAfter(r)
	})
}

// longestAllowedOutage is about the longest outage that a claim allows after a fault.
const longestAllowedOutage = int64(30 * time.Second)

// cameAfter reports whether r is an outage that had already failed its claim when the problem began. The result says
// only when the outage began, and a problem may prolong an outage that would have been within its limit.
func (m *MachineProblem) cameAfter(r ClaimResult) bool {
	isOutage := r.Harm() == check.HarmOutage || r.Harm() == check.HarmSlow
	began := r.FirstWitnessAt()
	return m != nil && isOutage && began > 0 && began+longestAllowedOutage < m.Since
}

// refusalCodes are the failures that mean only that a node declined to serve, or gave up a replica that it could not
// write.
var refusalCodes = []string{check.CodeRefused, check.CodeNoReason, check.CodeWronglyRefused, "wrong-refusal",
	check.CodeReplicaReset}

// explains reports whether the problem accounts for a wrong answer or a silence. A correct server refuses or drops
// requests when its disk is full. That also breaks what a script's 'want' or a Go test expects, and both are recorded
// as measurements.
func (m *MachineProblem) explains(r ClaimResult) bool {
	isRefusal := r.Harm() == check.HarmWrong && (r.IsMeasured() || slices.Contains(refusalCodes, r.Result.Code))
	return m != nil && (isRefusal || r.isSilence()) && r.FirstWitnessAt() >= m.Since
}
