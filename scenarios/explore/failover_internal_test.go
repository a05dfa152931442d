package explore

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
)

func TestFindingKeepsItsFailover(t *testing.T) {
	const daemon = "membershipd"
	for name, c := range map[string]struct {
		target  Target
		hasFlag bool
		want    time.Duration // on the command line of a replay
	}{
		"the default": {Target{Build: daemon}, true, 0},
		"against 0.6.0": {Target{Build: daemon, FailoverAfter: Offset(failover.ShortTimeout)},
			true, failover.ShortTimeout},
		"an earlier release": {Target{Build: daemon}, false, failover.ShortTimeout},
		"nats-server":        {Target{Build: "nats-server@v2.15.3"}, false, 0},
	} {
		s := Setup{Target: c.target}
		s.job.Build.TakesFailoverAfter = c.hasFlag
		f := must(rewritten(t, s))(t)
		if p := must(f.Plan())(t); f.failoverFlag() != c.want || p.Scenario().Cluster.FailoverAfter != c.want {
			t.Errorf("%s: a replay has %v and the plan %v, want %v", name, f.failoverFlag(), p.FailoverAfter, c.want)
		}
	}
	edited := Setup{Target: Target{Build: daemon, FailoverAfter: Offset(time.Minute)}}
	edited.job.Build.TakesFailoverAfter = true
	if _, err := rewritten(t, edited); err == nil {
		t.Error("a finding was read whose setting no daemon takes")
	}
}

// rewritten stores a finding of a setup, and reads it again.
func rewritten(t *testing.T, s Setup) (Finding, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "finding.json")
	if err := s.Finding(Result{Run: Run{Reseeds: []Reseed{{}}}}, Failure{}).Write(file); err != nil {
		t.Fatal(err)
	}
	return ReadFinding(file)
}

func TestShortFaultsOutlastAFailover(t *testing.T) {
	var s Setup
	without := s.shortFaultPhase()
	s.job.Build.TakesFailoverAfter = true
	byDefault := s.shortFaultPhase()
	s.FailoverAfter = Offset(failover.ShortTimeout)
	if byDefault != without+Offset(failover.ExtraDelay) || s.shortFaultPhase() != without {
		t.Errorf("%v without the flag, %v by default, %v with the shortest setting", without, byDefault, s.shortFaultPhase())
	}
}
