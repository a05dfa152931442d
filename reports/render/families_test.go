package render_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/render"
)

func TestFamiliesShowTheFigureThatCounts(t *testing.T) {
	h := &history.History{
		Ops:    []history.Op{{ID: 1, Client: "c", Kind: history.Publish, Invoke: 1, Complete: second, Outcome: history.OK}},
		Events: []history.Event{{At: 19 * second, Kind: "mark", Name: "end"}},
	}
	proof := func(family string, c check.Checker) reports.Proof {
		return sample.Proof(t, sample.Evidence(family, sample.Positive("claim", "It holds.", c),
			sample.Negative("control", "It fails.", check.CodeAckedNoQuorum, check.NoAck{})), h)
	}
	proofs := []reports.Proof{
		proof("dataplane-failover", check.Answers{}), proof("dataplane-failover", check.ClientGaps{MaxGapSeconds: 30}),
		proof("node-kill", check.Availability{}), proof("lone-node", check.NoAck{MaxSilenceSeconds: 5}),
		proof("another", check.Answers{}),
	}
	var b strings.Builder
	must(t, render.PrintFamilies(&b, proofs))
	const want = `
FAIL  lone node        lone-node: 1 of 1 operation was acked although there was
                       no quorum.
PASS  node kill        Writes paused for at most 18 s.
FAIL  client failover  dataplane-failover: stranded for 18 s (at most 5 s)

Measured with tuned nats.go clients; others may wait longer.
`
	if b.String() != want {
		t.Errorf("got %s\nwant %s", &b, want)
	}
	b.Reset()
	freeze := proof("dataplane-failover", check.ClientGaps{EndSeconds: 30})
	freeze.Evidence.Scenario = "dataplane-pause"
	must(t, render.PrintFamilies(&b, []reports.Proof{freeze}))
	if !strings.HasPrefix(b.String(), "\nPASS  client failover  Clients waited at most 18 s after a node froze.\n\n") {
		t.Errorf("a freeze without a kill: %s", &b)
	}
	table := render.Table(proofs, render.Claims)
	if strings.Contains(table, "at most 30 s") || !strings.Contains(table, "1 of 1 verified, 1 expected failure") {
		t.Errorf("a bound that held stands beside a failure, or a control counts as a claim:\n%s", table)
	}
}

func TestHeadlinesSayWhoseTimeTheyGive(t *testing.T) {
	h := &history.History{Ops: []history.Op{
		{ID: 1, Client: "pub-0", Target: "ORDERS", Kind: history.Publish, Complete: 2 * second, Outcome: history.OK},
		{ID: 2, Client: "ledger-0", Target: "LEDGER", Kind: history.Publish, Complete: 3 * second, Outcome: history.OK},
	}}
	p := sample.Proof(t, sample.Evidence("node-kill",
		sample.Positive("writes", "It holds.", check.Availability{Targets: []string{"ORDERS"}}),
		sample.Positive("clients", "It holds.", check.ClientGaps{Clients: []string{"pub"}})), h)
	if got := render.HeadlineTimes(p); got != "longest write gap 2 s (ORDERS), longest client wait 2 s (publishers)" {
		t.Errorf("the report says %q", got)
	}
	var b strings.Builder
	must(t, render.PrintFamilies(&b, []reports.Proof{p}))
	if !strings.Contains(b.String(), "at most 2 s.\n\nMeasured with tuned nats.go clients (writes to ORDERS);") {
		t.Errorf("the family says %q", &b)
	}
}

func TestSummaryRoundsTimesUp(t *testing.T) {
	for ms, want := range map[int64]string{70: "0.07", 181: "0.19", 1001: "1.01"} {
		h := &history.History{Ops: []history.Op{
			{ID: 1, Client: "pub-0", Kind: history.Publish, Complete: ms * second / 1000, Outcome: history.OK},
		}}
		p := sample.Proof(t, sample.Evidence("node-kill", sample.Positive("writes", "It holds.", check.Availability{})), h)
		var b strings.Builder
		must(t, render.PrintFamilies(&b, []reports.Proof{p}))
		if !strings.Contains(b.String(), "at most "+want+" s.") {
			t.Errorf("a gap of %d ms: want %s s in %q", ms, want, &b)
		}
	}
}
