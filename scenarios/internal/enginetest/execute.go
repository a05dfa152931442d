// Package enginetest tests scenarios without a cluster. [Check] finds mistakes in their plans and
// claims. [Execute] runs them on nodes that only have a state and answer health checks.
package enginetest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/verify"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// Soon is a time limit for something that does not happen.
const Soon = 100 * time.Millisecond

// ErrBroken is an error for fakes to return.
var ErrBroken = errors.New("the disk is on fire")

// Scenario has these steps, and a claim that holds if n1 runs at the end.
func Scenario(steps ...engine.Step) engine.Scenario {
	return engine.Scenario{
		Name: "example", Family: "example", Doc: "a test's own", Seconds: 1,
		Observe: engine.Observe{ChecksProbe: func(cluster.NodeID, string) bool { return true }},
		Needs:   []cluster.Capability{cluster.CapLifecycle}, Steps: func(*engine.Plan) []engine.Step {
			return slices.Concat([]engine.Step{engine.Mark("begin")}, steps, []engine.Step{engine.Mark("end")})
		},
		Claims: func(*engine.Run) []reports.Claim {
			return []reports.Claim{engine.Claim("alive", "The node runs.",
				check.HealthCheck{Probe: "live", Nodes: []string{"n1"},
					Window: engine.Window("begin", ""), Want: check.WantEnds200})}
		},
	}
}

// Settings are for a run on a fake backend.
func Settings(t *testing.T, b cluster.Backend) engine.Settings {
	t.Helper()
	return engine.Settings{
		Backend: b, Build: cluster.Build{Kind: cluster.NATSServer, Version: "v0.0.0"},
		NATSServer: cluster.Build{Kind: cluster.NATSServer}, RunID: "r1", Seed: seed, OutDir: t.TempDir(),
	}
}

// WithHosts makes b the backend for scenarios that need hosts.
func WithHosts(b *Backend) func(*engine.Settings) {
	return func(set *engine.Settings) {
		set.Hosts = func(context.Context) (cluster.Backend, error) { return b, nil }
	}
}

// Result is the proof of a run, and the folder of its bundle.
type Result struct {
	reports.Proof
	Dir string
}

// Execute runs a scenario. Whatever its result, the bundle must verify, and nothing may be left
// behind.
func Execute(ctx context.Context, t *testing.T, s engine.Scenario, b *Backend,
	changes ...func(*engine.Settings)) Result {
	t.Helper()
	set := Settings(t, b)
	for _, change := range changes {
		change(&set)
	}
	p, dir, err := engine.Execute(ctx, s, set)
	if err != nil {
		t.Fatalf("execute: %v", err)
	}
	if rep, err := verify.Bundle(dir); err != nil {
		t.Errorf("verify the bundle: %v: %v", err, rep.Problems)
	}
	for _, c := range b.Clusters {
		if !c.isClosed() {
			t.Error("the cluster was not closed")
		}
	}
	if left, err := filepath.Glob(filepath.Join(os.TempDir(), "unibus-stores-*")); err != nil || len(left) > 0 {
		t.Errorf("temporary files are left: %v (%v)", left, err)
	}
	return Result{p, dir}
}

// WantInconclusive demands that the run shows nothing, and that the proof and the evidence have
// these reasons.
func (r Result) WantInconclusive(t *testing.T, reasons ...string) {
	t.Helper()
	if r.Status != reports.StatusInconclusive {
		t.Errorf("the status is %s: %s", r.Status, r.Why)
	}
	for _, reason := range reasons {
		if !strings.Contains(r.Why, reason) {
			t.Errorf("the proof says %q, want %q", r.Why, reason)
		}
		if !slices.ContainsFunc(r.Evidence.Errors, func(s string) bool { return strings.Contains(s, reason) }) {
			t.Errorf("the evidence has the errors %q, want %q", r.Evidence.Errors, reason)
		}
	}
	if len(r.Claims) == 0 {
		t.Error("the proof has no claims")
	}
}
