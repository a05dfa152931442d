package app

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

func TestVariableOfAnUnpublishedPortIsRefused(t *testing.T) {
	project := &Compose{Project: struct{ Project }{}, Published: []Port{{"my-db", "5432", "15432"}}}
	for variable, refused := range map[string]bool{"${PORT_MY_DB_5432}": false, "${PORT_HTTP}": false,
		"${PORT_MY_DB_15432}": true} {
		err := Config{Compose: project, Verify: []Verify{{Run: "psql -p " + variable}}}.checkPorts()
		if (err != nil) != refused {
			t.Errorf("%s: %v", variable, err)
		}
	}
}

// A service that ends before the faults is a job, unless it has waited for messages.
func TestWorkerThatEndsEarlyIsNoJob(t *testing.T) {
	for name, c := range map[string]struct {
		did history.Traffic
		job bool
	}{
		"creates a stream": {history.Traffic{Kind: history.AppRequest}, true},
		"seeds it":         {history.Traffic{Kind: history.AppPublish}, true},
		"pulls":            {history.Traffic{Kind: history.AppRequest, Consumer: "c"}, false},
		"subscribes":       {history.Traffic{Kind: history.AppSubscribe}, false},
	} {
		c.did.At, c.did.Instance, c.did.Conn = 1, "early", 1
		h := &history.History{
			Events:  []history.Event{history.Event{At: 2, Name: "f", Stage: history.StageDecided}.OfFault("kill", 0)},
			Traffic: []*history.Traffic{&c.did, {At: 3, Kind: history.AppPublish, Instance: "api", Conn: 1}},
		}
		r := &engine.Run{Rec: history.Recorded(h)}
		claims := Config{Specs: []Spec{{Name: "early", Service: "early"}, {Name: "api", Service: "api"}}}.workClaims(r, h)
		named := strings.Contains(strings.Join(r.Unexamined(), " "), "early")
		if named != c.job || named != (len(claims) == 1) {
			t.Errorf("%s: %d claims; not examined: %q", name, len(claims), r.Unexamined())
		}
	}
}

func TestServiceThatCrashesAtItsStartIsNoJob(t *testing.T) {
	for restart, failures := range map[string]int{"never": 1, "on-failure": 0} {
		s := newStage(t)
		s.short()
		s.app.Compose, s.in.spec.Restart = &Compose{}, restart
		s.in.countFailure(&history.Traffic{At: 2, Text: "exit status 1"})
		h := &history.History{
			Events: []history.Event{{At: s.in.firstFailure.At, Name: appTarget, Detail: s.in.firstFailure.Detail},
				history.Event{At: 3, Name: "f", Stage: history.StageDecided}.OfFault("kill", 0)},
			Traffic: []*history.Traffic{{At: 1, Kind: history.AppRequest, Instance: "early", Conn: 1},
				{At: 2, Kind: history.AppExit, Instance: "early"}},
		}
		r := &engine.Run{Rec: history.Recorded(h)}
		Config{Specs: []Spec{{Name: "early", Service: "early"}}}.workClaims(r, h)
		if job := strings.Contains(r.Unexamined()[0], "setup job"); s.in.failures != failures || job != (failures == 0) {
			t.Errorf("restart %s: %d failures; not examined: %q", restart, s.in.failures, r.Unexamined())
		}
	}
}

func TestRestartsEndAtTheLimitOfThePolicy(t *testing.T) {
	for failures, want := range map[int]bool{3: true, 4: false} {
		in := &instance{spec: Spec{Restart: "on-failure", MaxRestarts: 3}, failures: failures}
		if got := in.restartsAfter(true); got != want {
			t.Errorf("after %d failures it restarts: %t", failures, got)
		}
	}
}

// lateStack refuses the first connection.
type lateStack struct {
	Stack
	listens bool
}

func (s *lateStack) Dial(context.Context, string) (net.Conn, error) {
	if !s.listens {
		s.listens = true
		return nil, errors.New("connection refused")
	}
	return &net.TCPConn{}, nil
}

func TestProgramWaitsForItsDatabaseOnlyBeforeTheFaults(t *testing.T) {
	for _, started := range []bool{false, true} {
		g := &Runner{stack: &lateStack{}}
		g.faultsBegun.Store(started)
		if _, err := g.dialService(t.Context(), Port{}); (err != nil) != started {
			t.Errorf("the faults have begun: %t; %v", started, err)
		}
	}
}

func TestClaimsCarryNames(t *testing.T) {
	c := Config{Specs: []Spec{{Name: "api"}, {Name: DefaultName}, {Name: "billing", Health: "x"}}, Checks: unconnected,
		Verify: []Verify{{Name: "rows"}, {Name: "verify-2"}}}
	got := ""
	for _, claim := range c.Claims(&engine.Run{Rec: history.Recorded(&history.History{})}, engine.Window("a", "b")) {
		got += strings.ReplaceAll(claim.ID+"="+claim.FormerID+" ", "app-", "")
	}
	const want = "effects-rows=effects effects-2= works-api=works works-2= works-billing=works-3 exits= " +
		"healthy-billing=healthy "
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
