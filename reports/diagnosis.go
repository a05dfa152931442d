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

// Diagnosis explains a failed claim or a warning: the fault before it, what happened, and what to
// do. All reports print it.
type Diagnosis struct {
	Claim    string          `json:"claim"`
	Code     string          `json:"code"`
	Expected string          `json:"expected,omitempty"` // the claim's sentence; "" for a warning
	Fault    string          `json:"fault,omitempty"`    // a suspect, or one near the first evidence; maybe not the cause
	Observed string          `json:"observed"`
	Evidence []check.Witness `json:"evidence,omitempty"`
	Fix      string          `json:"fix,omitempty"`

	Output       []string `json:"output,omitempty"`       // the last lines of an instance that ended
	Consequences []string `json:"consequences,omitempty"` // the claims that failed because of it, in the order of time
	Follows      string   `json:"follows,omitempty"`      // of a consequence: the claim that has its fault and its fix

	FormerID string `json:"former_id,omitempty"` // see [Claim.FormerID]
}

// inFlight is how long after a message was sent a fault may still hit it.
const inFlight = 100 * time.Millisecond

// Failures explains the claims that failed, in the order of [Proof.Failed].
func (p Proof) Failures() []Diagnosis { return converted(p.Failed(), p.diagnose) }

// diagnose explains a claim by its result alone, unless the proof has its diagnosis.
func (p Proof) diagnose(r ClaimResult) Diagnosis {
	if i := p.rank(r); i < len(p.Diagnoses) {
		return p.Diagnoses[i]
	}
	d := newDiagnosis(r)
	d.Fault = p.faultOf(r, p.anyFault(r))
	return d
}

func newDiagnosis(r ClaimResult) Diagnosis {
	return Diagnosis{Claim: r.Claim.ID, FormerID: r.Claim.FormerID, Code: r.Result.Code, Expected: r.Claim.Text,
		Observed: sentence(r.Result.Reason), Evidence: r.Result.Witnesses, Fix: cmp.Or(r.Result.Fix, appAdvice[r.Claim.ID])}
}

// faultOf names the suspects of a failure, or else the faults near the time at which it began.
func (p Proof) faultOf(r ClaimResult, x cause.Exposure) string {
	if suspects := p.oneOf(r.Result.Suspects); suspects != "" || len(p.Faults) == 0 {
		return suspects
	}
	// The evidence of a loss is an ack, and that of a gap the last success. Their fault comes later.
	ahead := inFlight
	switch {
	case gravityOf(r) == check.HarmLost && !r.Claim.aboutApp():
		ahead = time.Hour
	case r.Result.Code == check.CodeGapTooLong || r.Result.Code == check.CodeStranded:
		ahead = 2 * time.Second
	case isMeasured(r) && !r.Claim.aboutApp(): // its step was over
		ahead = 0
	}
	if x.At == 0 || r.Claim.aboutApp() && calmAgain(x, ahead) {
		return noFaultTied
	}
	return p.nameFaults(newDiagnosis(r), x, ahead)
}

// calmAgain reports whether the faults before a time were long over, and the next one was further ahead than that.
func calmAgain(x cause.Exposure, ahead time.Duration) (calm bool) {
	for _, f := range x.Faults {
		if f.Decided > x.At+int64(ahead) {
			continue
		}
		if neverHealed := !f.Action && f.Healing == 0; neverHealed || x.At <= f.Until()+semantics.AppAftermath {
			return false
		}
		calm = true
	}
	return calm
}

// oneOf describes the faults with these names, in their order.
func (p Proof) oneOf(names []string) string {
	var faults []string
	for _, f := range p.Faults {
		if slices.Contains(names, f.Name) {
			faults = append(faults, f.Label()+" at "+text.Stamp(f.Decided))
		}
	}
	return strings.Join(faults, ", or ")
}

// Warnings explains what the history suggests, and does not prove.
func (p Proof) Warnings() (all []Diagnosis) {
	if len(p.Warned) > 0 {
		return slices.Clone(p.Warned)
	}
	for _, r := range p.warningResults() {
		all = append(all, p.diagnoseWarning(r, p.anyFault(r)))
	}
	return all
}

// warningResults has each warning as if its claim had failed with it.
func (p Proof) warningResults() (all []ClaimResult) {
	for _, r := range p.Claims {
		for _, w := range r.Result.Warnings {
			all = append(all, r.Claim.failedWith(w))
		}
	}
	return all
}

func (c Claim) failedWith(w check.Warning) ClaimResult {
	return ClaimResult{Claim: c, Result: check.Result{Verdict: check.Fail, Code: w.Code, Reason: w.Reason, Fix: w.Fix,
		Witnesses: w.Witnesses, Further: w.Further}}
}

func (p Proof) diagnoseWarning(r ClaimResult, x cause.Exposure) Diagnosis {
	w := r.Result
	d := Diagnosis{Claim: r.Claim.ID, Code: w.Code, Observed: sentence(w.Reason), Evidence: w.Witnesses, Fix: w.Fix}
	d.Fault = noFaultTied
	if !calmAgain(x, inFlight) {
		d.Fault = p.nameFaults(d, x, inFlight)
	}
	return d
}

// anyFault is the exposure of a result whose record is not at hand.
func (p Proof) anyFault(r ClaimResult) cause.Exposure {
	return cause.Exposure{Faults: p.Faults, At: newDiagnosis(r).at()}
}

// nameFaults is [Diagnosis.Fault] for evidence whose time says something about its fault.
func (p Proof) nameFaults(d Diagnosis, x cause.Exposure, ahead time.Duration) string {
	near := faultsNear(x.Faults, x.At, ahead)
	if none := near == "" || near == noFaultBefore; none && near != faultsNear(p.Faults, x.At, ahead) {
		near = noFaultTied // they all touched something else
	}
	return near + d.alsoStruck(p.Faults)
}

// at is the time of the first evidence that has one, or 0.
func (d Diagnosis) at() int64 {
	for _, w := range d.Evidence {
		if w.At > 0 {
			return w.At
		}
	}
	return 0
}

// What [Diagnosis.Fault] says in the place of a fault.
const (
	noFaultBefore = "none before it"
	noFaultTied   = "none: the record ties no fault to it"
)

// faultsNear names the last fault before a time, the others that were in force then, and the next one
// if it is no further ahead than that.
func faultsNear(faults []history.FaultRun, at int64, ahead time.Duration) string {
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
		if f.Decided == at { // it was aimed at this message
			name(f, cmp.Or(f.Measured, "at that moment"))
			break
		}
		if f.Decided > at {
			if f.Decided-at <= int64(ahead) {
				name(f, text.Duration(f.Decided-at)+" later")
			}
			break
		}
		if last := i+1 == len(faults) || faults[i+1].Decided > at; last {
			name(f, text.Duration(at-f.Decided)+" earlier")
		} else if !f.Action && (f.Healing == 0 || f.Healing > at) {
			name(f, "still in force")
		}
	}
	if len(near) == 0 {
		return noFaultBefore
	}
	return strings.Join(near, "; ")
}

// shownEvidence is how many witnesses a diagnosis shows at first sight.
const shownEvidence = 2

// field is one labelled part of a diagnosis.
type field struct{ label, text string }

// fields leaves out what is empty, and evidence that says nothing new.
func (d Diagnosis) fields(evidence int) []field {
	all := []field{{"Expected", d.Expected}, {"Fault", d.Fault}, {"Caused by", d.Follows}, {"Observed", d.Observed}}
	for _, w := range d.Evidence[:min(evidence, len(d.Evidence))] {
		if strings.Contains(d.Observed, w.Text) {
			continue
		}
		if w.At > 0 {
			w.Text = text.Stamp(w.At) + " " + w.Text
		}
		all = append(all, field{"Evidence", w.Text})
	}
	all = slices.Compact(all)
	for _, line := range d.Output {
		all = append(all, field{"Output", line})
	}
	all = append(all, field{"Led to", someOf(d.Consequences)}, field{"Fix", d.Fix})
	return slices.DeleteFunc(all, func(f field) bool { return f.text == "" })
}

func (d Diagnosis) title() string { return d.Claim + " (" + d.Code + ")" }

// String is the diagnosis as the terminal shows it.
func (d Diagnosis) String() string { return strings.TrimSpace(d.block("", text.DefaultColumns)) }

// maxField is how many characters of a field the terminal shows.
const maxField = 800

func (d Diagnosis) block(prefix string, columns int) string {
	s := text.Wrap(prefix, OneLine(d.title()), columns)
	for _, f := range d.fields(shownEvidence) {
		s += text.Wrap(fmt.Sprintf("  %-10s", f.label), text.Ellipsis(OneLine(f.text), maxField), columns)
	}
	return s
}
