package script_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
)

func TestMissedSteps(t *testing.T) {
	var (
		recorded  = script.Step{Do: script.Request, Subject: "s"}
		written   = script.Step{Do: script.Request, Subject: "s", Line: 1}
		optional  = script.Step{Do: script.Request, Subject: "s", Line: 1, Optional: true}
		subscribe = script.Step{Do: script.Subscribe, Subject: "s", Line: 1}
	)
	wants := func(s script.Step, wantedError string) script.Step {
		s.Expect = &script.Expectation{Error: wantedError}
		return s
	}
	read := wants(script.Step{Do: script.Request, Subject: "$JS.API.STREAM.INFO.S", Line: 1}, "")
	for name, c := range map[string]struct {
		step     script.Step
		attempts []string // the error of each
		problem  string
	}{
		"unsent, with a want":          {wants(written, ""), []string{"not-connected"}, "could not send"},
		"unsent, and wants an error":   {wants(written, script.AnyError), []string{"not-connected"}, "could not send"},
		"refused by the client":        {wants(written, script.AnyError), []string{"too-large"}, "could not send"},
		"unsent, but optional":         {optional, []string{"not-connected"}, ""},
		"a timeout, with a want":       {wants(written, ""), []string{"timeout"}, ""},
		"a timeout, without a want":    {written, []string{"timeout"}, "timeout"},
		"a timeout of a finding":       {recorded, []string{"timeout"}, ""},
		"a broken connection":          {wants(written, ""), []string{"disconnected"}, "connection broke"},
		"a wanted broken connection":   {wants(written, script.NoAnswer), []string{"disconnected"}, ""},
		"an unconfirmed subscription":  {subscribe, []string{"timeout"}, "timeout"},
		"a read that is sent at last":  {read, []string{"not-connected", "timeout"}, ""},
		"a read that ends up not sent": {read, []string{"timeout", "not-connected"}, "could not send"},
	} {
		h := &history.History{}
		for _, text := range c.attempts {
			op := history.Op{Kind: history.Sent, Key: c.step.Subject, Prev: 1, Complete: 1, Outcome: history.Unknown,
				Err: text, Wire: &history.Wire{}}
			if c.step.Do == script.Subscribe {
				op.Kind = history.Subscribe
			}
			if text == "not-connected" {
				op.Outcome = history.Failed
			}
			h.Ops = append(h.Ops, op)
		}
		s := script.Script{Steps: []script.Step{c.step}}
		got := strings.Join(s.MissedSteps(h), "; ")
		if !strings.Contains(got, c.problem) || (got == "") != (c.problem == "") || s.WasMissed(h, 1) != (got != "") {
			t.Errorf("%s: %q, and WasMissed is %t; want %q", name, got, s.WasMissed(h, 1), c.problem)
		}
		if unsent := s.UnsentSteps(h); (len(unsent) > 0) != c.step.Optional {
			t.Errorf("%s: the unsent optional steps are %q", name, unsent)
		}
	}
}

func TestAMissEventNamesItsStep(t *testing.T) {
	s := script.Script{Steps: []script.Step{{Do: script.Wait, Line: 4}, {Do: script.Converge, Line: 5}}}
	got := s.MissedSteps(&history.History{Events: []history.Event{script.MissEvent(2, errors.New("why"))}})
	if !slices.Equal(got, []string{"line 5, converge: why"}) {
		t.Errorf("missed: %q", got)
	}
}

func TestSubscribers(t *testing.T) {
	usual, n1, n2 := script.Client{}, script.Client{Node: "n1"}, script.Client{Node: "n2"}
	for name, c := range map[string]struct {
		subscribed []script.Client
		asks       script.Client
		want       []script.Client
	}{
		"a named node":         {[]script.Client{n1, n2}, n2, []script.Client{n2}},
		"the usual client":     {[]script.Client{n1, usual}, usual, []script.Client{usual}},
		"all nodes":            {[]script.Client{n1, n2}, usual, []script.Client{n1, n2}},
		"not another node":     {[]script.Client{n1, usual}, n2, nil},
		"not a strange client": {[]script.Client{usual}, script.Client{Account: "SHOP"}, nil},
	} {
		var steps []script.Step
		for _, client := range c.subscribed {
			steps = append(steps, script.Step{Do: script.Subscribe, Subject: "s", Client: client, Line: 1})
		}
		last := script.Step{Do: script.Unsubscribe, Subject: "s", Client: c.asks, Line: 2}
		err := script.Script{Steps: append(slices.Clip(steps), last)}.Check(cluster.Single(3, 0))
		if got := last.Subscribers(steps); !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: %v, want %v; Check returns %v", name, got, c.want, err)
		}
	}
}
