package gate

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/former"
)

// judgeLegacy judges a bundle in an earlier format, whose record need not have what the claims of
// the catalogue ask for. Its own claims count. Without a trusted signature this version must arrive
// at all their verdicts, must know the scenario, and must find no wrong data. Signed or not, it must
// find no lost message. The proof's Why names what was believed, and what was not examined.
func (g Gate) judgeLegacy(v reports.Verification) (*reports.Proof, error) {
	p, signed := *v.Proof, len(g.Keys) > 0
	ev := &p.Evidence
	ev.Scenario, ev.Family, ev.Plan.Scenarios = g.name(ev.Scenario), g.name(ev.Family), g.names(ev.Plan.Scenarios)
	own, err := v.Sealed.Judge()
	if err != nil {
		return nil, err
	}
	doubt := func(format string, args ...any) {
		if p.Status == reports.StatusPass {
			p.Status = reports.StatusInconclusive
		}
		p.Why = fmt.Sprintf(format, args...) + " The bundle says: " + p.Why
	}
	if !signed {
		p.Claims, p.SelfTests = own.Claims, own.SelfTests
		if len(v.NotConfirmed) > 0 {
			doubt("Recorded verdicts (%s) count only with a signature: give --key, or run the scenario again.",
				strings.Join(v.NotConfirmed, ", "))
		}
	}
	today, err := g.judgeByCatalogue(v.Sealed)
	switch {
	case err != nil && !signed:
		doubt("Its claims cannot be compared with this version's (%v), so it counts only with a signature: give "+
			"--key, or run the scenario again.", err)
	case err != nil:
		p.Why += fmt.Sprintf(" Not examined: the claims of this version (%v).", err)
	default:
		p.Evidence.Family = today.Evidence.Family
	}
	var open []string
	for _, r := range today.Claims {
		switch {
		case r.Satisfied || r.Claim.Information:
		case failsLegacy(r, &own, signed):
			doubt("This version's claim %s fails (%s): %s", r.Claim.ID, r.Result.Code, r.Result.Reason)
		default:
			open = append(open, fmt.Sprintf("%s (%s: %s)", r.Claim.ID, r.Result.Verdict, r.Result.Code))
		}
	}
	if len(open) > 0 {
		p.Why += " Not demanded of a bundle of an earlier format, and not shown by it: this version's claims " +
			strings.Join(open, ", ") + "."
	}
	if !signed {
		p.Why += " No signature was checked, so nothing shows that an earlier version wrote it."
	}
	return &p, nil
}

// failsLegacy reports whether the result of one of today's claims counts against a bundle of an earlier
// format. own has the results of the bundle's own claims.
func failsLegacy(today reports.ClaimResult, own *reports.Proof, signed bool) bool {
	switch {
	case today.Result.Verdict != check.Fail || today.Claim.NegativeControl():
		return false
	case today.Result.Code == check.CodeAckedMissing:
		return true
	case signed:
		return false
	}
	return aboutData(today.Claim.Spec) || redefines(own, today.Claim)
}

// redefines reports whether a proof has a claim of that id with another checker or expected verdict.
func redefines(p *reports.Proof, c reports.Claim) bool {
	i := claimIndex(p, c.ID)
	if i < 0 {
		return false
	}
	own := p.Claims[i].Claim
	return own.Spec.Checker != c.Spec.Checker || own.Expect != c.Expect
}

// aboutData reports whether a checker looks for lost or wrong data, which no version has allowed.
func aboutData(s check.Spec) bool {
	return slices.Contains([]string{"stream-accounting", "kv-durable", "kv-linearizable", "replica-agreement"},
		s.Checker)
}

// judgeByCatalogue judges a record that has no inputs by the claims of a run with default settings.
func (g Gate) judgeByCatalogue(s *reports.Sealed) (p reports.Proof, err error) {
	defer func() {
		if x := recover(); x != nil { // a scenario may rely on what only its present steps record
			p, err = reports.Proof{}, fmt.Errorf("the record lacks what they are derived from: %v", x)
		}
	}()
	ev := s.Evidence
	ev.Scenario, ev.Inputs = g.name(ev.Scenario), json.RawMessage("{}")
	want, err := g.Catalogue(ev, s.History)
	if err != nil {
		return p, err
	}
	p, err = s.JudgeBy(want.Claims)
	p.Evidence.Family = want.Family
	return p, err
}

// name is the present name of a scenario or family.
func (g Gate) name(name string) string {
	if g.CurrentName == nil {
		return name
	}
	return g.CurrentName(name)
}

func (g Gate) names(names []string) (current []string) {
	for _, name := range names {
		current = append(current, g.name(name))
	}
	return current
}

// renamedPolicy is the policy with the present names of scenarios and families.
func (g Gate) renamedPolicy() Policy {
	p := g.Policy
	p.Require, p.AllowNotRun = g.names(p.Require), g.names(p.AllowNotRun)
	p.Bounds, p.requirements = slices.Clone(p.Bounds), slices.Clone(p.requirements)
	for i, b := range p.Bounds {
		p.Bounds[i].Scenario = g.name(b.Scenario)
	}
	for i, r := range p.requirements {
		p.requirements[i].Scenario = g.name(r.Scenario)
	}
	return p
}

// claimIndex finds a claim by its id, or else by the one that it has in another release; -1 if none.
func claimIndex(p *reports.Proof, id string) int {
	if i := slices.IndexFunc(p.Claims, func(r reports.ClaimResult) bool { return r.Claim.ID == id }); i >= 0 {
		return i
	}
	return slices.IndexFunc(p.Claims, func(r reports.ClaimResult) bool {
		return id != "" && r.Claim.FormerID == id || former.SameClaim(p.Evidence.Scenario, r.Claim.ID, id)
	})
}

// exitsClaim is made only about runs that recorded the exits of their servers.
const exitsClaim = "no-unplanned-exit"

// unwatched is the caveat of a proof that says nothing about exits, as those of earlier versions. Regressions
// without operations are Go tests, which have no server to watch.
func unwatched(p *reports.Proof) string {
	mentionsExits := claimIndex(p, exitsClaim) >= 0 || strings.Contains(p.Why, "panicked or exited")
	goTest := p.Ops == 0 && slices.Contains(p.Evidence.Plan.Regressions, p.Evidence.Scenario)
	if p.Evidence.NotRun != "" || mentionsExits || goTest {
		return ""
	}
	return " Not examined: whether a server panicked or exited by itself; the run has no claim " + exitsClaim + "."
}
