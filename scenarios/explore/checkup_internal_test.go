package explore

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/checkup"
	"github.com/unibus/unibus/sut/cluster/program"
)

func TestCheckIsCriticalOnlyOfTheRunThatEndsStuck(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	s, err := Prepare(t.Context(), Target{Build: "nats-server@" + program.LatestServer, Checkup: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for outage, want := range map[time.Duration]Checkups{time.Second: {Well: 1}, time.Hour: {Broken: 1}} {
		run := Run{Start: Start{Seed: 1, Workloads: []string{"publish"}, FaultsFor: Offset(2 * time.Second)},
			Reseeds: []Reseed{{}},
			Faults:  []Fault{{Kind: Isolate, Node: 2, For: Offset(outage)}, {Kind: Isolate, Node: 3, For: Offset(outage)}}}
		for res, err := range Variations(t.Context(), s, run, 1) {
			if err != nil || res.checkups != want || res.Checkup.Streams == 0 {
				t.Errorf("without a majority for %v: %v\n%+v\n%+v (%v)", outage, res.checkups, res.Failed, res.Checkup, err)
			}
		}
	}
}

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
		r.judgeCheckup(&checkup.Report{Findings: []checkup.Finding{{Severity: c.worst}}}, c.err)
		for _, f := range shard.Count(r) {
			if f.Claim == checkClaim {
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
