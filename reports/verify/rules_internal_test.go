package verify

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/judge"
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
		"today's rules":          {intact, `{"max_bytes":100}`, judge.RulesRevision, false},
	} {
		s := &bundle.Sealed{Evidence: reports.Evidence{Rules: c.rules}, History: &history.History{Events: []history.Event{
			history.MetadataEvent("first", history.Metadata{Target: "S", Config: c.config, Use: &history.Use{Name: "S"}})}}}
		proof := func(v check.Verdict) reports.Proof {
			return reports.Proof{Claims: []reports.ClaimResult{{Claim: reports.Claim{Spec: check.Of(c.checker)},
				Result: check.Result{Verdict: v}}}}
		}
		if got := onlyRulesDiffer(proof(check.Pass), proof(check.Fail), s); got != c.kept {
			t.Errorf("%s: a recorded pass is kept: %t", name, got)
		}
	}
}

func TestARunThatEarlierRulesLeftUnjudgedStaysValid(t *testing.T) {
	claims := []reports.Claim{{Spec: check.Of(check.ConsumerDelivery{})}}
	old := &bundle.Sealed{Evidence: reports.Evidence{EachObject: true, Claims: claims, Rules: 6}}
	today := &bundle.Sealed{Evidence: reports.Evidence{EachObject: true, Claims: claims, Rules: judge.RulesRevision}}
	unjudged, passed := reports.Proof{Status: reports.StatusInconclusive}, reports.Proof{Status: reports.StatusPass}
	if !onlyRulesDiffer(unjudged, passed, old) {
		t.Error("the old bundle is invalid")
	}
	if onlyRulesDiffer(passed, unjudged, old) || onlyRulesDiffer(unjudged, passed, today) {
		t.Error("a changed status is accepted")
	}
}
