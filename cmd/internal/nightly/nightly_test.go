package nightly_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/sut/cluster/program"
)

func TestBuiltInPlanRunsEveryScenario(t *testing.T) {
	plan, err := nightly.Parse(nightly.DefaultPlan)
	if err != nil {
		t.Fatal(err)
	}
	if own := plan[0]; own.Build != "membershipd" || !own.Gate || len(own.Fails)+len(own.MayFail) > 0 {
		t.Errorf("membershipd must come first, pass the gate, and have no excuse: %+v", own)
	}
	if other := plan[1]; other.Build != "membershipd+"+program.LatestServer || len(other.Fails)+len(other.MayFail) > 0 {
		t.Errorf("the daemon with the server of go.mod must follow, and have no excuse: %+v", other)
	}
	var all []string
	for _, c := range plan {
		names, _ := c.Scenarios() // Parse has checked them
		all = append(all, names...)
	}
	for _, s := range scenarios.All() {
		if !slices.Contains(all, s.Name) {
			t.Errorf("no column runs %s", s.Name)
		}
	}
}

func TestBadPlans(t *testing.T) {
	for text, want := range map[string]string{
		`[]`: "no build",
		`[{build: membershipd, beside: membershipd}]`:         "another build",
		`[{build: membershipd, trades: [{fault: kill}]}]`:     "another build",
		`[{build: membershipd, skip_on: {arm64: [acl]}}]`:     "want a platform",
		`[{build: membershipd, skip_on: {a/b: [lone-node]}}]`: "not one of this build's scenarios",
		`[{build: membershipd}, {build: membershipd}]`:        "twice",
		`[{build: membershipd, fail: {}}]`:                    "fail not found",
		`[{build: membershipd, also: [node-kil]}]`:            "did you mean",
		`[{build: membershipd, fails: {copies: [a]}}]`:        "does not run",
		`[{build: "nats-server@v2.15.3", only: [acl]}]`:       "applies",
	} {
		if _, err := nightly.Parse([]byte(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestOnlyTheExpectedOutcomeIsGreen(t *testing.T) {
	c := nightly.Column{Fails: map[string][]string{"weak": {"ready-*"}}, MayFail: map[string][]string{"weak": {"gap"}},
		Unjudged: map[string][]string{"weak": {"steps"}}}
	const green = "<nil>"
	for _, x := range []struct {
		scenario               string
		status                 reports.Status
		failed, unjudged, want string
	}{
		{"sound", reports.StatusPass, "", "", green},
		{"sound", reports.StatusFail, "gap", "", "gap failed"},
		{"sound", reports.StatusFail, "", "", "FAIL"},
		{"sound", reports.StatusNotRun, "", "", "NOT RUN"},
		{"sound", reports.StatusInconclusive, "", "intact", "INCONCLUSIVE"},
		{"weak", reports.StatusFail, "ready-2", "", green},
		{"weak", reports.StatusFail, "gap ready-1", "", green},
		{"weak", reports.StatusFail, "intact ready-1", "", ": intact failed"},
		{"weak", reports.StatusFail, "ready-1", "intact", "no verdict on intact"},
		{"weak", reports.StatusFail, "ready-1", "steps", green},
		{"weak", reports.StatusInconclusive, "", "steps", "INCONCLUSIVE"},
		{"weak", reports.StatusFail, "gap", "", "ready-* held"},
		{"weak", reports.StatusPass, "", "", "ready-* held"},
	} {
		err := c.CheckOutcome(render.Outcome{Scenario: x.scenario, Status: x.status, Failed: strings.Fields(x.failed),
			Unjudged: strings.Fields(x.unjudged)})
		if !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestRecordKeepsTheLastNights(t *testing.T) {
	path := filepath.Join(t.TempDir(), nightly.HistoryFile)
	var earlier []render.Outcome
	for attempt := range uint64(40) { // two for each night
		record, err := nightly.ReadHistory(path)
		if err != nil {
			t.Fatal(err)
		}
		earlier = record.Add(nightly.Night{Seed: attempt / 2, Outcomes: []render.Outcome{{Figures: fmt.Sprint(attempt)}}})
		if err := record.Write(path); err != nil {
			t.Fatal(err)
		}
	}
	if len(earlier) != 14 || earlier[0].Figures != "37" || earlier[13].Figures != "11" {
		t.Errorf("the earlier nights are %#v", earlier)
	}
	if err := os.WriteFile(path, []byte(`{"format":"unibus-nights/2"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := nightly.ReadHistory(path); err == nil {
		t.Error("a record of a later release would be overwritten")
	}
}
