package explore

import (
	"errors"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/checkup"
)

func TestDisagreementsAreFindings(t *testing.T) {
	diverged, lost := []Failure{{Claim: "replicas-agree"}}, []Failure{{Claim: "model-allows", Code: "acked-missing"}}
	var shard, whole Summary
	for _, c := range []struct {
		run   Result
		worst checkup.Severity
		err   error
		codes []string
	}{
		{Result{}, checkup.Warning, nil, nil},
		{Result{}, checkup.Critical, nil, []string{"alarm"}},
		{Result{}, checkup.Note, errors.New("it panicked"), []string{"no-report"}},
		{Result{Failed: diverged}, checkup.Critical, nil, nil},
		{Result{Failed: diverged}, checkup.Warning, nil, []string{"missed"}},
		{Result{Failed: lost}, checkup.Warning, nil, nil},
		{Result{Open: []string{"converged"}}, checkup.Critical, nil, nil},
	} {
		r, codes := c.run, []string(nil)
		r.checkCheckupReport(&checkup.Report{Findings: []checkup.Finding{{Severity: c.worst}}}, c.err)
		for _, f := range shard.Count(r) {
			if f.Claim == checkupClaimID {
				codes = append(codes, f.Code)
			}
		}
		if !slices.Equal(codes, c.codes) {
			t.Errorf("%v and a %s finding give %q, want %q", c.run.Failed, c.worst, codes, c.codes)
		}
	}
	whole.Count(Result{})
	if whole.add(shard); whole.Checkups != (Checkups{Well: 2, Alarms: 1, Broken: 2, Missed: 1}) {
		t.Error(whole.Checkups)
	}
}
