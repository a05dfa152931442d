package runner

import (
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/engine"
)

func TestRefusedConfigurationIsNoVerdict(t *testing.T) {
	p := reports.Proof{Status: reports.StatusFail, Evidence: reports.Evidence{Build: reports.Build{OwnConfig: true}},
		Stopped: `The run stopped early: n1 has exited with code 1: nats-server: /conf/nats.conf:3:34: unknown field "x".`}
	var status *reports.StatusError
	err := verdict(t.Context(), &session{}, []reports.Proof{p}, nil, nil)
	if err == nil || errors.As(err, &status) || err.Error() != `nats-server refuses the configuration: unknown field "x"` {
		t.Errorf("at the first start: %v", err)
	}
	p.Ops = 100
	if err := verdict(t.Context(), &session{}, []reports.Proof{p}, nil, nil); !errors.As(err, &status) {
		t.Errorf("after the cluster has served clients: %v", err)
	}
}

func TestHeadlineNamesAMissingProof(t *testing.T) {
	s := &session{list: []engine.Scenario{{Name: "a"}, {Name: "b"}}}
	passed := reports.Proof{Status: reports.StatusPass, Evidence: reports.Evidence{Scenario: "a"}}
	if got := render.Headline(s.withMissing([]reports.Proof{passed})); !strings.HasPrefix(got, "INCONCLUSIVE b: ") {
		t.Errorf("got %q", got)
	}
}
