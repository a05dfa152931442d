package enginetest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/coverage"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

const seed = 7

// Check finds the mistakes in scenarios that can be found without a cluster: a plan that a seed
// does not repeat, a claim about a mark that no step writes, a claim that holds when nothing
// happened, a bound that cannot be broken, and so on.
func Check(t *testing.T, scenarios ...engine.Scenario) {
	t.Helper()
	for _, s := range scenarios {
		t.Run(s.Name, func(t *testing.T) {
			checkDescription(t, s)
			for _, kind := range Kinds(s) {
				for _, full := range []bool{false, true} {
					p := plan{t: t, Run: DryRun(t, s, kind, seed, full)}
					p.claims = p.Scenario.Claims(p.Run)
					p.at = fmt.Sprintf("on %s, full %t", kind, full)
					p.checkRepeats(DryRun(t, s, kind, seed, full))
					p.checkClaims()
					p.checkMarks()
					p.checkCounts()
					p.checkAvailability()
					p.checkBounds()
				}
			}
		})
	}
}

// DryRun plans a run on a backend that has every capability.
func DryRun(t *testing.T, s engine.Scenario, kind cluster.Kind, seed uint64, full bool) *engine.Run {
	t.Helper()
	r, err := engine.Planned(s, kind, seed, full)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Kinds lists the kinds of build that a scenario applies to.
func Kinds(s engine.Scenario) (kinds []cluster.Kind) {
	for _, k := range []cluster.Kind{cluster.Membershipd, cluster.NATSServer} {
		if s.Applies(k, nil) == "" {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

func checkDescription(t *testing.T, s engine.Scenario) {
	t.Helper()
	if s.Name == "" || s.Family == "" || strings.ContainsAny(s.Name+s.Family, " /_,") {
		t.Errorf("the name %q or the family %q is empty, or cannot be a folder and a word on the command line", s.Name,
			s.Family)
	}
	if s.Doc == "" || s.Seconds <= 0 || len(s.Needs) == 0 && !s.Mode.NoCluster || len(Kinds(s)) == 0 {
		t.Errorf("no description, expected duration or capability, or it applies to no kind of build: %+v", s)
	}
}

// plan is a planned run with its claims.
type plan struct {
	*engine.Run

	t      *testing.T
	at     string
	claims []reports.Claim
}

func (p plan) errorf(format string, args ...any) {
	p.t.Helper()
	p.t.Errorf(p.at+": "+format, args...)
}

func (p plan) checkRepeats(again *engine.Run) {
	if !slices.Equal(p.StepNames(), again.StepNames()) {
		p.errorf("the same seed gives two plans:\n%q\n%q", p.StepNames(), again.StepNames())
	}
	if p.Plan.Rand.Uint64() != again.Plan.Rand.Uint64() {
		p.errorf("after two equal plans the generators differ")
	}
}

func (p plan) checkClaims() {
	ids := map[string]bool{}
	controls := 0
	for _, c := range p.claims {
		if c.ID == "" || ids[c.ID] || strings.ContainsAny(c.ID, " /") {
			p.errorf("the claim id %q is empty, used twice, or more than one word", c.ID)
		}
		ids[c.ID] = true
		if len(c.Text) < 10 || !strings.HasSuffix(c.Text, ".") && !strings.HasSuffix(c.Text, ")") {
			p.errorf("the text of %s is no sentence: %q", c.ID, c.Text)
		}
		if c.NegativeControl() {
			controls++
		}
		if c.NegativeControl() != (c.ExpectCode != "") {
			p.errorf("%s expects %v with code %q: a negative control names its code, and no other claim does", c.ID, c.Expect,
				c.ExpectCode)
		}
		if res, err := c.Spec.Run(&history.History{}); err != nil || res.Verdict == c.Expect {
			p.errorf("%s is satisfied although nothing happened: %v %s (%v)", c.ID, res.Verdict, res.Reason, err)
		}
	}
	if len(p.claims) == 0 || p.Scenario.Mode.NegativeControl && controls == 0 {
		p.errorf("%d claims, %d of them negative controls", len(p.claims), controls)
	}
}

// params is what these checks read of a claim's parameters.
type params struct {
	Window  check.Window  `json:"window"`
	Logins  check.Window  `json:"logins"`
	Settled check.Window  `json:"settled"`
	Marks   []string      `json:"marks"`
	Min     int           `json:"min"`
	Names   []string      `json:"names"`
	Kinds   []string      `json:"kinds"`
	Target  string        `json:"target"`
	Targets []string      `json:"targets"`
	MaxGap  float64       `json:"max_gap_seconds"`
	Bounds  []check.Bound `json:"bounds"`
}

func (p plan) params(c reports.Claim) (ps params) {
	if err := json.Unmarshal(c.Spec.Params, &ps); err != nil {
		p.t.Fatalf("read the parameters of %s: %v", c.ID, err)
	}
	return ps
}

func (p plan) checkMarks() {
	at, used := map[string]int{}, map[string]bool{}
	for i, s := range p.Steps {
		if s.Kind != engine.KindMark {
			continue
		}
		mark := s.Spec.Label
		if _, twice := at[mark]; twice {
			p.errorf("mark %q is written twice; claims see the first only", mark)
		}
		at[mark] = i
	}
	for _, c := range p.claims {
		ps := p.params(c)
		for _, m := range append(ps.Marks, ps.Window.From, ps.Window.To, ps.Logins.From, ps.Settled.From) {
			if _, ok := at[m]; !ok && m != "" {
				p.errorf("%s refers to the mark %q, which no step writes", c.ID, m)
			}
			used[m] = true
		}
		if w := ps.Window; w.From != "" && w.To != "" && at[w.From] >= at[w.To] {
			p.errorf("the window of %s ends (%q) before it begins (%q)", c.ID, w.To, w.From)
		}
	}
	first := p.Plan.Kind == Kinds(p.Scenario)[0] // some claims are about the daemon only
	for m := range at {
		if !used[m] && first {
			p.errorf("no claim refers to the mark %q", m)
		}
	}
}

// checkCounts compares claims about every convergence and every fault with the steps.
func (p plan) checkCounts() {
	for _, c := range p.claims {
		ps := p.params(c)
		switch c.Spec.Checker {
		case check.Converged{}.Name():
			if n := p.Count(engine.KindConverge); ps.Min != n {
				p.errorf("%s demands %d convergences, and %d steps wait for one", c.ID, ps.Min, n)
			}
		case check.Faults{}.Name():
			if n := p.Count(engine.KindInject); len(ps.Names) == 0 && ps.Min > n {
				p.errorf("%s demands %d faults, and %d are injected", c.ID, ps.Min, n)
			}
		}
	}
}

// checkAvailability demands one target of a claim about publishes, because acks of one stream say
// nothing about another. A gap that is as long as its window could only be exceeded by no success
// at all.
func (p plan) checkAvailability() {
	for _, c := range p.claims {
		ps := p.params(c)
		if c.Spec.Checker != (check.Availability{}).Name() {
			continue
		}
		if (len(ps.Kinds) == 0 || slices.Contains(ps.Kinds, string(history.Publish))) && len(ps.Targets) != 1 {
			p.errorf("%s accepts publishes to any of %q", c.ID, ps.Targets)
		}
		if held, known := p.lasts(ps.Window); known && ps.MaxGap > 0 && ps.MaxGap >= held.Seconds() {
			p.errorf("%s allows a gap of %g s in a window that may last %v", c.ID, ps.MaxGap, held)
		}
	}
}

// checkBounds rejects a claim that counts as verified whatever is measured. No figure is negative.
func (p plan) checkBounds() {
	for _, c := range p.claims {
		for _, b := range p.params(c).Bounds {
			if !c.Information && b.AtMost == nil && (b.AtLeast == nil || *b.AtLeast <= 0) {
				p.errorf("the limit %q of %s cannot be broken", b, c.ID)
			}
		}
	}
}

// lasts is the shortest duration of a window. It is unknown if the window has steps of the
// scenario's own.
func (p plan) lasts(w check.Window) (d time.Duration, known bool) {
	mark := func(name string) int {
		return slices.IndexFunc(p.Steps, func(s engine.Step) bool { return s.Spec.Verb == verb.Mark && s.Spec.Label == name })
	}
	for _, s := range p.Steps[mark(w.From):mark(w.To)] {
		switch {
		case s.Spec.At != nil:
			return 0, false
		case s.Spec.Verb == verb.Wait:
			d += time.Duration(s.Spec.For)
		case s.Kind == "" && s.Spec.Verb != verb.Heal && s.Spec.Verb != verb.WaitOps:
			return 0, false
		}
	}
	return d, true
}

// CheckTraffic demands a claim about everything that clients do with NATS: about the content of
// each stream and bucket, and about each consumer.
func CheckTraffic(t *testing.T, scenarios ...engine.Scenario) {
	t.Helper()
	for _, s := range scenarios {
		for _, kind := range Kinds(s) {
			r := DryRun(t, s, kind, seed, false)
			for _, what := range coverage.Unjudged(r.Steps, s.Claims(r)) {
				t.Errorf("%s on %s: no claim is about what clients do: %s", s.Name, kind, what)
			}
		}
	}
}
