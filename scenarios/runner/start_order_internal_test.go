package runner

import (
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

func TestFoundingFamiliesRunAndReportFirst(t *testing.T) {
	list := []engine.Scenario{{Name: "long", Family: "acl", Seconds: 900}, {Name: "kill", Family: "node-kill", Seconds: 1},
		{Name: "cold", Family: "cold-start", Seconds: 2}, {Name: "short", Family: "acl", Seconds: 3}}
	sortByStart(list)
	var out strings.Builder
	d := newDisplay(&out, false, time.Now(), list)
	d.printFounding = func() { out.WriteString("the families") }
	for _, s := range list {
		status := reports.StatusPass
		if s.Name == "cold" {
			status = reports.StatusFail
		}
		d.show(engine.Progress{Scenario: s.Name, Done: string(status)})
	}
	var got []string
	for line := range strings.Lines(strings.ReplaceAll(out.String(), "\n         ", " ")) {
		got = append(got, strings.Join(strings.Fields(line)[1:], " "))
	}
	want := "kill PASS|cold FAIL|families|the core scenarios have finished; 2 scenarios to go|long PASS|short PASS"
	if strings.Join(got, "|") != want {
		t.Errorf("got\n%s\nwant %s", &out, want)
	}
}

func TestFoundingScenariosNeedOnlyTheBuildUnderTest(t *testing.T) {
	for _, s := range scenarios.All() {
		if label.IsCore(s) && (s.Control || s.PowerFS || s.Upgrade) {
			t.Errorf("%s needs a program that a run of the founding families does not build", s.Name)
		}
	}
}
