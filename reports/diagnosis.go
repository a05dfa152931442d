package reports

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/cause"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file turns failed claims and warnings into diagnoses. The hard part is naming the fault. If a result lists
// suspect faults, those are named. Otherwise a heuristic names the faults that are close in time to the result's first
// witness (piece of evidence). It names none for a warning or an application's failure that came well after all earlier
// faults had ended. A wrong guess misleads the user, but never changes a verdict.
//
// A [history.FaultRun] has up to four times, each in nanoseconds on the history's clock, or 0 if it was not reached:
//
//	Decided            InForce        Healing          Healed
//	injection begins   takes effect   undoing begins   is gone
//
// Until returns the latest of them. An operator action, such as a purge, is never undone and has only the first two.

// Diagnosis explains a failed claim or a warning: which fault preceded it, what happened, and what to do. Every report
// format prints it.
type Diagnosis struct {
	Claim    string          `json:"claim"`
	Code     string          `json:"code"`
	Expected string          `json:"expected,omitempty"` // the claim's sentence; "" for a warning
	Fault    string          `json:"fault,omitempty"`    // a suspect, or one near the first witness; maybe not the cause
	Observed string          `json:"observed"`
	Evidence []check.Witness `json:"evidence,omitempty"`
	Fix      string          `json:"fix,omitempty"`

	Output       []string `json:"output,omitempty"`       // last lines of an application instance that exited
	Consequences []string `json:"consequences,omitempty"` // IDs of the claims that failed as a result, in time order
	Follows      string   `json:"follows,omitempty"`      // for a consequence, the ID of the claim that caused it

	FormerID string `json:"former_id,omitempty"` // see [Claim.FormerID]
}

// inFlightWindow is how long after a message was sent a fault can still affect it.
const inFlightWindow = 100 * time.Millisecond

// Failures returns a diagnosis for each failed claim, in the order of [Proof.Failed].
func (p Proof) Failures() (all []Diagnosis) {
	for _, r := range p.Failed() {
		all = append(all, p.Diagnose(r))
	}
	return all
}

// Diagnose returns the proof's stored diagnosis of r. If there is none, it derives one from the result alone.
func (p Proof) Diagnose(r ClaimResult) Diagnosis {
	if i := p.diagnosisIndex(r); i < len(p.Diagnoses) {
		return p.Diagnoses[i]
	}
	d := newDiagnosis(r)
	d.Fault = p.faultOf(r, p.exposureToAllFaults(r))
	return d
}

func newDiagnosis(r ClaimResult) Diagnosis {
	return Diagnosis{Claim: r.Claim.ID, FormerID: r.Claim.FormerID, Code: r.Result.Code, Expected: r.Claim.Text,
		Observed: text.Sentence(r.Result.Reason), Evidence: r.Result.Witnesses,
		Fix: cmp.Or(r.Result.Fix, appAdvice[r.Claim.ID])}
}

// faultOf returns [Diagnosis.Fault] for r: the result's suspects, or else the faults near the start of the failure.
// exposure lists the faults that may be blamed, and the time at which to look for them, which is 0 if there is none.
func (p Proof) faultOf(r ClaimResult, exposure cause.Exposure) string {
	if suspects := p.describeSuspects(r.Result.Suspects); suspects != "" || len(p.Faults) == 0 {
		return suspects
	}
	ahead := lookAhead(r)
	if exposure.At == 0 || r.Claim.AboutApp() && recoveredFromAllFaults(exposure, ahead) {
		return noFaultTied
	}
	return p.nameFaults(newDiagnosis(r), exposure, ahead)
}

// lookAhead returns how long after r's witness a fault can begin and still be the cause. The witness of a loss is the
// ack, and the witness of a gap is the last success, so in both cases the fault comes after the witness.
func lookAhead(r ClaimResult) time.Duration {
	switch {
	case r.Harm() == check.HarmLost && !r.Claim.AboutApp():
		return time.Hour // any later fault can have destroyed the message
	case r.Result.Code == check.CodeGapTooLong || r.Result.Code == check.CodeStranded:
		return 2 * time.Second
	case r.IsMeasured() && !r.Claim.AboutApp(): // the witness is a step's measurement, which no later fault can affect
		return 0
	}
	return inFlightWindow
}

// recoveredFromAllFaults reports whether there were faults up to the time exposure.At+ahead, and each had ended more
// than [semantics.AppAftermath] before exposure.At. An event at such a time is not blamed on a fault.
func recoveredFromAllFaults(exposure cause.Exposure, ahead time.Duration) bool {
	hadFault := false
	for _, f := range exposure.Faults {
		if f.Decided > exposure.At+int64(ahead) {
			continue
		}
		neverHealed := !f.Action && f.Healing == 0
		if neverHealed || exposure.At <= f.Until()+semantics.AppAftermath {
			return false
		}
		hadFault = true
	}
	return hadFault
}

// describeSuspects lists the named faults as alternatives, in the order in which they were injected.
func (p Proof) describeSuspects(names []string) string {
	var faults []string
	for _, f := range p.Faults {
		if slices.Contains(names, f.Name) {
			faults = append(faults, f.Label()+" at "+text.Stamp(f.Decided))
		}
	}
	return strings.Join(faults, ", or ")
}

// Warnings returns a diagnosis for each warning: a problem that the history suggests but does not prove.
func (p Proof) Warnings() (all []Diagnosis) {
	if len(p.Warned) > 0 { // the stored diagnoses
		return slices.Clone(p.Warned)
	}
	for _, r := range p.warningResults() {
		all = append(all, p.diagnoseWarning(r, p.exposureToAllFaults(r)))
	}
	return all
}

// warningResults returns each warning in the form of a failed result, so that it can be diagnosed like a failure.
func (p Proof) warningResults() (all []ClaimResult) {
	for _, r := range p.Claims {
		for _, w := range r.Result.Warnings {
			all = append(all, r.Claim.FailedWith(w))
		}
	}
	return all
}

// FailedWith returns the result that c would have if w were a failure.
func (c Claim) FailedWith(w check.Warning) ClaimResult {
	return ClaimResult{Claim: c, Result: check.Result{Verdict: check.Fail, Code: w.Code, Reason: w.Reason, Fix: w.Fix,
		Witnesses: w.Witnesses, Further: w.Further}}
}

func (p Proof) diagnoseWarning(r ClaimResult, exposure cause.Exposure) Diagnosis {
	w := r.Result
	d := Diagnosis{Claim: r.Claim.ID, Code: w.Code, Observed: text.Sentence(w.Reason), Evidence: w.Witnesses, Fix: w.Fix}
	d.Fault = noFaultTied
	if !recoveredFromAllFaults(exposure, inFlightWindow) {
		d.Fault = p.nameFaults(d, exposure, inFlightWindow)
	}
	return d
}

// exposureToAllFaults returns an exposure that rules out no fault. It is used when the history is not available.
func (p Proof) exposureToAllFaults(r ClaimResult) cause.Exposure {
	return cause.Exposure{Faults: p.Faults, At: r.FirstWitnessAt()}
}

// nameFaults returns [Diagnosis.Fault] based on the exposure's faults that are close to its time.
func (p Proof) nameFaults(d Diagnosis, exposure cause.Exposure, ahead time.Duration) string {
	near := faultsNear(exposure.Faults, exposure.At, ahead)
	// The exposure omits faults that affected something else. If such a fault was near, do not claim that there was none.
	foundNone := near == "" || near == noFaultBefore
	if foundNone && near != faultsNear(p.Faults, exposure.At, ahead) {
		near = noFaultTied
	}
	faultsOnOtherWitnesses := d.furtherTargetedFaults(p.Faults)
	return near + faultsOnOtherWitnesses
}

// FirstWitnessAt returns the time of the result's first witness that has a time, or 0.
func (r ClaimResult) FirstWitnessAt() int64 { return newDiagnosis(r).FirstWitnessAt() }

// FirstWitnessAt returns the time of the first witness that has a time, or 0.
func (d Diagnosis) FirstWitnessAt() int64 {
	for _, w := range d.Evidence {
		if w.At > 0 {
			return w.At
		}
	}
	return 0
}

// Values of [Diagnosis.Fault] when no fault can be named.
const (
	noFaultBefore = "none before the failure"
	noFaultTied   = "none that the history links to this failure"
)

// faultsNear describes the last fault injected before the time at, any earlier faults that were still active then, and
// the next fault if it followed within ahead. It returns "" if at is 0 or no fault took effect.
func faultsNear(faults []history.FaultRun, at int64, ahead time.Duration) string {
	// Ignore faults that were deliberately not injected, or never took effect.
	faults = slices.DeleteFunc(slices.Clone(faults), func(f history.FaultRun) bool { return f.Noop || f.InForce == 0 })
	if at == 0 || len(faults) == 0 {
		return ""
	}
	slices.SortStableFunc(faults, func(a, b history.FaultRun) int { return cmp.Compare(a.Decided, b.Decided) })
	var near []string
	name := func(f history.FaultRun, when string) {
		near = append(near, fmt.Sprintf("%s at %s, %s", f.Label(), text.Stamp(f.Decided), when))
	}
	for i, f := range faults {
		if f.Decided == at { // a fault that is aimed at one message has that message's timestamp
			observedEffect := f.Measured
			name(f, cmp.Or(observedEffect, "at that moment"))
			break
		}
		if f.Decided > at {
			if f.Decided-at <= int64(ahead) {
				name(f, text.Duration(f.Decided-at)+" later")
			}
			break
		}
		mostRecent := i+1 == len(faults) || faults[i+1].Decided > at
		stillActive := !f.Action && (f.Healing == 0 || f.Healing > at)
		switch {
		case mostRecent && stillActive && len(near) > 0: // next to an active fault, "earlier" alone would read as "over"
			name(f, text.Duration(at-f.Decided)+" earlier and still active")
		case mostRecent:
			name(f, text.Duration(at-f.Decided)+" earlier")
		case stillActive:
			name(f, "still active")
		}
	}
	if len(near) == 0 {
		return noFaultBefore
	}
	return strings.Join(near, "; ")
}

// ShownEvidence is how many witnesses the short form of a diagnosis shows.
const ShownEvidence = 2

// appAdvice holds fixed advice for some application claims, by claim ID.
var appAdvice = map[string]string{
	"app-connects": "Connect to the servers in NATS_URL. If the application starts slowly, raise checks.app_start.",
	"app-exits":    "If a restart is intended, raise checks.app_failures.",
	"app-readable": `Print each claim as one line of JSON: {"claim": "...", "ok": true}.`,
}

// furtherTargetedFaults returns a suffix for [Diagnosis.Fault], which describes the fault behind the first witness in
// d.Evidence. The suffix names the faults that hit the messages of the other witnesses that the report shows. A fault
// that targets a single message is recognized by its times: it begins and takes effect exactly at the message's
// timestamp.
func (d Diagnosis) furtherTargetedFaults(faults []history.FaultRun) (more string) {
	for _, w := range d.Evidence[:min(len(d.Evidence), ShownEvidence)] {
		targetsWitness := func(f history.FaultRun) bool {
			beganAt, tookEffectAt := f.Decided, f.InForce
			return beganAt == w.At && tookEffectAt == w.At
		}
		if i := slices.IndexFunc(faults, targetsWitness); i >= 0 && w.At != d.FirstWitnessAt() { // skip the first witness
			more += fmt.Sprintf("; for another message, %s at %s", faults[i].Label(), text.Stamp(w.At))
		}
	}
	return more
}

// AboutApp reports whether the diagnosed claim is about the user's application.
func (d Diagnosis) AboutApp() bool { return Claim{ID: d.Claim}.AboutApp() }
