package check

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// Checker judges a history. Its fields are the parameters, and stand as JSON in scenarios and
// proofs.
type Checker interface {
	Name() string // as in scenarios and proofs
	// judge returns an error, made by inconclusive, if the history cannot be judged.
	judge(h *history.History) (judgement, error)
	// corruptions are the checker's self-tests for these parameters. Those of one call get copies of
	// the same history, so they may share what they find in it.
	corruptions() []Corruption
}

// checkers lists every checker.
func checkers() []Checker {
	return []Checker{
		StreamAccounting{}, Deduplication{}, Appends{}, WorkQueue{}, StreamMetadata{}, ReplicaAgreement{}, StreamCopy{},
		Recreation{}, Schedules{}, Followed{}, Replies{},
		Retention{}, CatchUp{}, ConsumerDelivery{}, Subjects{}, FailedPublishes{}, JetStream{},
		DeliveryGap{}, Trimmed{},
		KVLinearizable{}, KVDurable{}, CASSerialized{}, StaleReads{}, KeyRemoval{},
		Answers{}, Consumers{}, DeliveryTimes{}, PriorityGroup{}, CoreDelivered{}, Connections{}, ClientGaps{}, Latency{},
		Disruption{}, NoAck{}, Availability{}, HealthCheck{}, HealthTruth{}, Converged{},
		ACL{}, Effect{}, Users{}, Audited{}, ControlAPI{},
		Faults{}, Preconditions{}, Measured{}, Assertions{}, Exits{}, Races{}, Application{}, Cost{},
		Answered{}, Resets{},
	}
}

// Judge lets a checker judge a history.
func Judge(c Checker, h *history.History) Result {
	return examine(c, h).allowForStalls(c, h).withLostStream(c, h).result()
}

// examine judges as if the machine had never stalled.
func examine(c Checker, h *history.History) judgement {
	err := contradiction(h)
	var j judgement
	if err == nil {
		j, err = c.judge(h)
	}
	if err != nil {
		j = judgement{whyInconclusive: err}
	}
	return j
}

// Verdict of a check or a run. The zero value never passes.
type Verdict uint8

// Verdicts.
const (
	Inconclusive Verdict = iota // the evidence does not allow a judgement
	Pass
	Fail
)

var verdictNames = [...]string{"inconclusive", "pass", "fail"}

// String is the name used in files.
func (v Verdict) String() string {
	if int(v) < len(verdictNames) {
		return verdictNames[v]
	}
	return fmt.Sprintf("verdict(%d)", uint8(v))
}

// MarshalText implements encoding.TextMarshaler.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler; an unknown word is an error.
func (v *Verdict) UnmarshalText(b []byte) error {
	i := slices.Index(verdictNames[:], string(b))
	if i < 0 {
		return fmt.Errorf("unknown verdict %q", b)
	}
	*v = Verdict(i)
	return nil
}

// Figure is one number of a result.
type Figure struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit,omitempty"` // "s", "ms", "ops", "Hz", ...; "" for a plain count
}

// Witness is one piece of the history that shows the verdict, with enough to find it in the record.
type Witness struct {
	Text string  `json:"text"`
	At   int64   `json:"at,omitempty"`  // ns in the record
	Ops  []int64 `json:"ops,omitempty"` // ids of operations

	// What evidence about an application concerns, as far as that is known.
	Instance string `json:"app,omitempty"`
	Stream   string `json:"stream,omitempty"`
	Message  string `json:"message,omitempty"` // the unique value of its request, or else the key of a rule

	About *About `json:"-"` // nil if the code of the result says it all. No file has it.
}

// Result of one checker on one history.
type Result struct {
	Verdict Verdict `json:"verdict"`
	Code    string  `json:"code,omitempty"`    // stable reason of a Fail or Inconclusive: "acked-missing"
	Reason  string  `json:"reason"`            // a sentence: what was observed, with numbers
	Promise string  `json:"promise,omitempty"` // of a Fail: the promise that was broken and who makes it
	// Figures are complete counts. The most telling ones come first: tables show the first three.
	Figures   []Figure  `json:"figures,omitempty"`
	Witnesses []Witness `json:"witnesses,omitempty"` // at most MaxWitnesses
	Fix       string    `json:"fix,omitempty"`       // of a Fail: what usually mends it
	Warnings  []Warning `json:"warnings,omitempty"`
	// Unavoidable marks a loss that a correct server suffers too, because the configuration cannot survive the faults.
	Unavoidable bool `json:"unavoidable,omitempty"`
	// Suspects are the faults that destroyed data of its streams while a loss happened, by their names in the record.
	Suspects []string `json:"suspects,omitempty"`
	// Further has the occurrences of a Fail beyond Witnesses, to find its cause. They may lack a text. No file has them.
	Further []Witness `json:"-"`
	// OtherCodes are the codes of the less important violations that a Fail has too. No file has them.
	OtherCodes []string `json:"-"`
}

// Warning is something that a history suggests, and does not prove. It changes no verdict.
type Warning struct {
	Code      string    `json:"code"`
	Reason    string    `json:"reason"`
	Fix       string    `json:"fix,omitempty"`
	Witnesses []Witness `json:"witnesses,omitempty"`
	Further   []Witness `json:"-"` // as in [Result]
}

// MaxWitnesses is how many witnesses a Result keeps.
const MaxWitnesses = 8

// Figure returns the figure with that name.
func (r Result) Figure(name string) (float64, bool) {
	i := slices.IndexFunc(r.Figures, func(f Figure) bool { return f.Name == name })
	if i < 0 {
		return 0, false
	}
	return r.Figures[i].Value, true
}

// Spec names a checker with its parameters, as in a scenario and in proof.json.
type Spec struct {
	Checker string          `json:"checker"`
	Params  json.RawMessage `json:"params"`
}

// Of makes the Spec of a checker.
func Of(c Checker) Spec {
	b, err := json.Marshal(c)
	if err != nil {
		panic("check: parameters of " + c.Name() + " do not encode: " + err.Error()) // plain structs always do
	}
	return Spec{Checker: c.Name(), Params: b}
}

// ErrUnknownChecker is wrapped by Run for a name that no checker has.
var ErrUnknownChecker = errors.New("no checker has that name")

// Run judges h. A misspelt parameter is an error, because it would otherwise be no bound at all.
func (s Spec) Run(h *history.History) (Result, error) {
	c, err := s.checker()
	if err != nil {
		return Result{}, err
	}
	return Judge(c, h), nil
}

// checker is the checker with its parameters; without any it has its defaults.
func (s Spec) checker() (Checker, error) {
	for _, c := range checkers() {
		if c.Name() != s.Checker {
			continue
		}
		p := reflect.New(reflect.TypeOf(c))
		if len(s.Params) > 0 {
			if err := history.DecodeJSON(s.Params, p.Interface()); err != nil {
				return nil, fmt.Errorf("parameters of checker %s: %w", s.Checker, err)
			}
		}
		return p.Elem().Interface().(Checker), nil
	}
	return nil, fmt.Errorf("%w: %q", ErrUnknownChecker, s.Checker)
}

// Names lists all checkers, sorted.
func Names() []string {
	var ns []string
	for _, c := range checkers() {
		ns = append(ns, c.Name())
	}
	slices.Sort(ns)
	return ns
}
