package checkformat_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/unibus/unibus/cmd/internal/checkformat"
	"github.com/unibus/unibus/scenarios/checkup"
)

// oddName has what means something in one of the formats.
const oddName = "a|b=1\n\"\\<img src=x>\x1b[2J\xff"

func report(name string, missing []string, severities ...checkup.Severity) *checkup.Report {
	r := &checkup.Report{Cluster: name, Servers: []checkup.Server{{Name: name, Version: name}}, Missing: missing}
	r.Coverage.Streams = checkup.Count{Examined: 2, Expected: 2 + len(missing)}
	for _, s := range severities {
		r.Findings = append(r.Findings, checkup.Finding{ID: "no-leader", Severity: s, Problem: name + " is stuck",
			Evidence: append(slices.Repeat([]string{name}, 20), "the last"), Fix: "run `mend " + name + "`", Proof: name})
	}
	return r
}

func TestNagios(t *testing.T) {
	gap := []string{"ORDERS: no answer"}
	for _, c := range []struct {
		report *checkup.Report
		failOn checkup.Severity
		begins string
	}{
		{report("shop", nil), checkup.Warning, "OK shop OK:Checked 0 servers, 0 accounts, 2 streams and 0 consumers. | "},
		{report("shop", gap), checkup.Warning, "UNKNOWN shop Unknown:The check is incomplete (ORDERS: no answer) | " +
			"criticals=0 warnings=0 notes=0 missing=1 skipped=0 servers=0 servers_expected=0 accounts=0 " +
			"accounts_expected=0 streams=2 streams_expected=3 consumers=0 consumers_expected=0\n"},
		{report("shop", gap, checkup.Warning), checkup.Warning, "WARNING shop Warn:shop is stuck [no-leader] (shop, and 20"},
		{report("shop", gap, checkup.Warning), checkup.Critical, "UNKNOWN"},
		{report("shop", nil, checkup.Note), checkup.Warning, "OK"},
		{report("shop", nil, checkup.Note), checkup.Note, "WARNING"},
		{report(oddName, gap, checkup.Critical), checkup.Warning, "CRITICAL"},
		{report(strings.Repeat("語", 5000), nil, checkup.Critical), checkup.Warning, "CRITICAL"},
	} {
		var b strings.Builder
		err := checkformat.Nagios(&b, c.report, c.failOn)
		got := b.String()
		if err != nil || !strings.HasPrefix(got, c.begins) {
			t.Errorf("prints %q, %v; want %q", got, err, c.begins)
		}
		if strings.Count(got, "|") != 1 || strings.Count(got, "\n") != 1 || len(got) > 4096 {
			t.Errorf("Nagios would misread %q", got)
		}
	}
}

func TestPrometheus(t *testing.T) {
	var b strings.Builder
	r := report(oddName, []string{"ORDERS"}, checkup.Critical, checkup.Critical)
	if err := checkformat.Prometheus(&b, r, checkup.Warning, "nats"); err != nil {
		t.Fatal(err)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(b.String()))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{"status_code": 2, "findings": 2, "missing": 1, "streams_expected": 3} {
		if got := families["nats_check_"+name].GetMetric(); len(got) != 1 || got[0].GetGauge().GetValue() != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

func TestHTML(t *testing.T) {
	for _, c := range []struct {
		report *checkup.Report
		has    []string
	}{
		{report("shop", nil), []string{`"hero pass"`, "Nothing found."}},
		{report("shop", []string{oddName}), []string{`"hero open"`, "incomplete", "2 of 3"}},
		{report(oddName, nil, checkup.Critical), []string{`"hero fail"`, "the last", "<code>mend a|b", "&lt;img"}},
	} {
		var b strings.Builder
		if err := checkformat.HTML(&b, c.report, time.Now()); err != nil {
			t.Fatal(err)
		}
		_, body, _ := strings.Cut(b.String(), "<body>")
		if slices.ContainsFunc(c.has, func(s string) bool { return !strings.Contains(body, s) }) {
			t.Errorf("want %q in %s", c.has, body)
		}
		if strings.Contains(b.String(), "<img") {
			t.Errorf("a name became markup: %s", body)
		}
	}
}
