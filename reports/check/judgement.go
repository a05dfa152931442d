package check

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// A judgement is what a checker found in a history, before it becomes a [Result].
type judgement struct {
	figures []Figure // the most telling ones first; the counts of the violations follow

	// violations has the kinds of violation that fail the claim if they occurred, most important first. The first one
	// that occurred gives the result its code.
	violations []*violation
	warnings   []*violation // what the history only suggests

	// whyInconclusive says why the history proves nothing if no violation occurred, or is nil. See [inconclusive].
	whyInconclusive error

	passReason    string // the result's reason if it is a Pass
	passWitnesses []Witness
}

// result returns a Fail if a violation occurred. Otherwise it returns Inconclusive if j.whyInconclusive is set, and
// else a Pass.
func (j judgement) result() Result {
	r := Result{Verdict: Pass, Reason: j.passReason, Figures: j.figures}
	r.Witnesses, _ = cutWitnesses(j.passWitnesses)
	for _, v := range j.warnings {
		if v.count > 0 {
			w := Warning{Code: v.code, Reason: v.sentence(), Fix: v.fix}
			w.Witnesses, w.Further = cutWitnesses(occurrences(v))
			r.Warnings = append(r.Warnings, w)
		}
	}
	var occurred []*violation
	for _, v := range j.violations {
		name := strings.ReplaceAll(v.code, "-", "_")
		if _, known := r.Figure(name); !known {
			r.Figures = append(r.Figures, count(name, v.count))
		}
		if v.count > 0 {
			occurred = append(occurred, v)
		}
	}
	if len(occurred) == 0 {
		if j.whyInconclusive != nil {
			r.Verdict, r.Code, r.Reason, r.Witnesses = Inconclusive, CodeBadRecord, j.whyInconclusive.Error(), nil
			if e := (*insufficient)(nil); errors.As(j.whyInconclusive, &e) {
				r.Code = e.code
			}
		}
		return r
	}
	r.Verdict, r.Code, r.Promise, r.Fix = Fail, occurred[0].code, occurred[0].promise, occurred[0].fix
	var reasons []string
	for _, v := range occurred {
		reasons = append(reasons, v.sentence())
		if v.code != r.Code {
			r.OtherCodes = append(r.OtherCodes, v.code)
		}
	}
	r.Reason = strings.Join(reasons, " ")
	r.Witnesses, r.Further = cutWitnesses(occurrences(occurred...))
	return r
}

// occurrences lists one witness of each violation before a second of any, and then those without a text.
func occurrences(violations ...*violation) (all []Witness) {
	longest := 0
	for _, v := range violations {
		longest = max(longest, len(v.witnesses))
	}
	for i := range longest {
		for _, v := range violations {
			if i < len(v.witnesses) {
				all = append(all, v.witnesses[i])
			}
		}
	}
	for _, v := range violations {
		for _, at := range v.furtherTimes {
			all = append(all, Witness{At: at})
		}
	}
	return all
}

func cutWitnesses(all []Witness) (shown, further []Witness) {
	if len(all) <= MaxWitnesses {
		return all, nil
	}
	return slices.Clone(all[:MaxWitnesses]), all[MaxWitnesses:]
}

// insufficient is the error of a history that allows no judgement.
type insufficient struct {
	code, reason string
	missingShare float64 // the share of the needed evidence that is missing, if it was counted
	delays       []delay // that kept the evidence away
}

func (e *insufficient) Error() string { return e.reason }

// inconclusive makes the error of a history that allows no judgement. The reason is a sentence.
func inconclusive(code, reason string, args ...any) error {
	return inconclusiveDelayed(nil, code, reason, args...)
}

// tooFew is the error of a history with less evidence than the claim needs, or nil. It says what
// was counted, after "Too few": "operations were answered".
func tooFew(code string, have, need int, what string, args ...any) error {
	if have >= need {
		return nil
	}
	return &insufficient{code: code, missingShare: 1 - float64(have)/float64(need),
		reason: fmt.Sprintf("Too few %s: %d, and the claim needs at least %d.", text.Sprintf(what, args...), have, need)}
}

// violation is one way to break a promise, with the number of times that it occurred.
type violation struct {
	code, promise string
	what          string // what occurred, after its count: "{message|messages} of ORDERS {is|are} stored twice"
	count         int
	total         int    // as in "3 of 100 messages"; 0 where the sentence needs none
	reason        string // replaces the sentence made of these
	fix           string
	witnesses     []Witness // the first MaxWitnesses occurrences
	furtherTimes  []int64   // the times of the other occurrences
	delayedCount  int       // occurrences that have delays
	delays        []delay
}

func newViolation(code, promise, what string, args ...any) *violation {
	return &violation{code: code, promise: promise, what: fmt.Sprintf(what, args...)}
}

func (v *violation) sentence() string {
	if v.reason != "" {
		return v.reason
	}
	return text.CountSentence(v.count, v.total, v.what)
}

// add counts a violation. It formats only the witnesses that reports show: a badly broken history has
// as many as operations.
func (v *violation) add(at moment, witness string, args ...any) {
	v.count++
	if len(at.delays) > 0 {
		v.delayedCount, v.delays = v.delayedCount+1, append(v.delays, at.delays...)
	}
	if len(v.witnesses) < MaxWitnesses {
		v.witnesses = append(v.witnesses, Witness{Text: text.Sprintf(witness, args...), At: at.time, Ops: at.ops,
			About: at.fields})
	} else {
		v.furtherTimes = append(v.furtherTimes, at.time)
	}
}

// moment is a place in the record: a time, and the operations in question.
type moment struct {
	time   int64
	ops    []int64
	delays []delay
	fields *About
}

func atTime(t int64) moment { return moment{time: t} }

// atOps is the time at which the last of the operations was answered.
func atOps(ops ...*history.Op) moment {
	var m moment
	for _, op := range ops {
		if op.ID > 0 {
			m.ops = append(m.ops, op.ID)
		}
		m.time = max(m.time, op.Invoke, op.Complete)
	}
	return m
}

func count(name string, n int) Figure      { return Figure{Name: name, Value: float64(n)} }
func secs(name string, ns int64) Figure    { return Figure{Name: name, Value: seconds(ns), Unit: "s"} }
func inSecs(name string, s float64) Figure { return Figure{Name: name, Value: round(s), Unit: "s"} }
func inMillis(name string, ms float64) Figure {
	return Figure{Name: name, Value: round(ms), Unit: "ms"}
}

// seconds converts ns, to the microsecond.
func seconds(ns int64) float64 { return round(float64(ns) / 1e9) }

func round(s float64) float64 { return math.Round(s*1e6) / 1e6 }

func nanos(seconds float64) int64 { return int64(math.Round(seconds * 1e9)) }

// quantile of sorted values by nearest rank; 0 for none.
func quantile(sorted []float64, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := int(math.Ceil(q*float64(len(sorted)))) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}

// median of sorted values; 0 for none.
func median(sorted []float64) float64 {
	n := len(sorted)
	if n == 0 {
		return 0
	}
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
