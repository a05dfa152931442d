package reports

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestOnlyRevisedRulesKeepARecordedVerdict(t *testing.T) {
	intact := check.StreamAccounting{Target: "S", AsConfigured: true}
	for name, c := range map[string]struct {
		checker check.Checker
		config  string
		rules   int
		kept    bool
	}{
		"a stream with a limit":  {intact, `{"max_bytes":100}`, 0, true},
		"the model":              {check.JetStream{}, `{}`, 0, true},
		"a stream without one":   {intact, `{}`, 0, false},
		"a checker that is left": {check.KVDurable{Target: "S"}, `{"max_bytes":100}`, 0, false},
		"an application":         {check.Application{}, `{}`, 1, true},
		"a rule revised twice":   {check.Retention{}, `{}`, 2, true},
		"today's rules":          {intact, `{"max_bytes":100}`, RulesRevision, false},
	} {
		s := &Sealed{Evidence: Evidence{Rules: c.rules}, History: &history.History{Events: []history.Event{
			history.MetadataEvent("first", history.Metadata{Target: "S", Config: c.config, Use: &history.Use{Name: "S"}})}}}
		proof := func(v check.Verdict) Proof {
			return Proof{Claims: []ClaimResult{{Claim: Claim{Spec: check.Of(c.checker)}, Result: check.Result{Verdict: v}}}}
		}
		if got := onlyRulesDiffer(proof(check.Pass), proof(check.Fail), s); got != c.kept {
			t.Errorf("%s: a recorded pass is kept: %t", name, got)
		}
	}
}

func TestARunThatEarlierRulesLeftUnjudgedStaysValid(t *testing.T) {
	claims := []Claim{{Spec: check.Of(check.ConsumerDelivery{})}}
	old := &Sealed{Evidence: Evidence{EachObject: true, Claims: claims, Rules: 6}}
	today := &Sealed{Evidence: Evidence{EachObject: true, Claims: claims, Rules: RulesRevision}}
	unjudged, passed := Proof{Status: StatusInconclusive}, Proof{Status: StatusPass}
	if !onlyRulesDiffer(unjudged, passed, old) {
		t.Error("the old bundle is invalid")
	}
	if onlyRulesDiffer(passed, unjudged, old) || onlyRulesDiffer(unjudged, passed, today) {
		t.Error("a changed status is accepted")
	}
}
