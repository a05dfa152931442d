//go:build long

package explore_test

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// TestFindReplayShrink goes the whole way with a server that loses messages when its power fails.
func TestFindReplayShrink(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	ctx := t.Context()
	s, err := explore.Prepare(ctx, explore.Target{Build: "nats-server@" + program.LatestServer, Nodes: 1, Sync: "2m"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var found []explore.Finding
	opts := explore.Options{Runs: 6, Workloads: []string{"appends", "kv"}, Verbs: []string{"pause"},
		Found: func(f explore.Finding) error { found = append(found, f); return nil }}
	sum, err := explore.Explore(ctx, s, opts)
	if err != nil || sum.Runs != opts.Runs || len(found) > 0 {
		t.Fatalf("with harmless faults: %v, %+v, %v", sum, found, err)
	}
	const server = "github.com/nats-io/nats-server/v2/server."
	if !slices.Contains(sum.Unreached, server+"(*raft).runAsLeader") ||
		slices.Contains(sum.Unreached, server+"(*client).parse") {
		t.Error("a single server parses, and has no Raft group; the coverage says otherwise")
	}

	opts.Runs, opts.Findings, opts.Verbs = 100, 1, []string{"power-failure", "pause"}
	if sum, err = explore.Explore(ctx, s, opts); err != nil || len(found) == 0 {
		t.Fatalf("with power failures: %v, %v", sum, err)
	}
	small, err := explore.Shrink(ctx, s, found[0], func(int, explore.Run) {})
	if err != nil || len(small.Workloads) != 1 || len(small.Steps) == 0 {
		t.Fatalf("%+v shrinks to %+v (%v)", found[0], small, err)
	}

	s.Harness = reports.Build{Kind: "chaos", Version: "built on another machine"}
	for _, f := range []explore.Finding{found[0], small} {
		out, log := t.TempDir(), &strings.Builder{}
		res, err := explore.Replay(ctx, s, f, explore.Output{Log: log, Traffic: true, Dir: out})
		if err != nil || res.Hash != f.Hash {
			t.Errorf("the replay has the hash %s, want %s (%v)", res.Hash, f.Hash, err)
		}
		if !strings.HasPrefix(strings.TrimSpace(log.String()), "0.0") {
			t.Errorf("the log does not begin at the first start: %.100s", log)
		}
		if text := log.String(); !strings.Contains(text, `> n1:4222 "CONNECT {...}`) || strings.Contains(text, `"sig\"`) {
			t.Error("the log does not show the clients' logins, or shows their credentials")
		}
		p, err := bundle.ReadProof(filepath.Join(out, explore.ScenarioName))
		if err != nil || p.Status != reports.StatusFail || p.Evidence.Harness != s.Harness {
			t.Errorf("the report says %q, by %v (%v)", p.Status, p.Evidence.Harness, err)
		}
		showsItsCause(t, p, f)
	}
}

// showsItsCause holds that the proof of a finding has its faults, and a command that repeats it.
func showsItsCause(t *testing.T, p reports.Proof, f explore.Finding) {
	t.Helper()
	if len(p.Faults) != len(f.Steps) {
		t.Fatalf("the proof has the faults %+v, want %v", p.Faults, f.Steps)
	}
	for i, got := range p.Faults {
		want := f.Steps[i]
		if !strings.HasPrefix(got.Name, want.Verb+"[n1]") || got.Healing-got.InForce != int64(want.For) ||
			got.Decided-p.Faults[0].Decided != int64(*want.At-*f.Steps[0].At) || got.Decided < int64(*want.At) ||
			got.Decided > int64(p.Evidence.Seconds*1e9) || got.Unprobed == "" || got.Measured != "" {
			t.Errorf("the proof has %+v for %v", got, want)
		}
	}
	again, err := explore.ReadFinding(strings.TrimPrefix(p.Evidence.Command, "chaos replay "))
	if err != nil || !reflect.DeepEqual(again, f) {
		t.Errorf("%q repeats %+v, want %+v (%v)", p.Evidence.Command, again, f, err)
	}
}

func TestMessagesAreJudgedWhateverAStepDoes(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	s, err := explore.Prepare(t.Context(), explore.Target{Build: "nats-server@" + program.LatestServer}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for failures, step := range []engine.StepSpec{
		{Verb: "purge", Target: faults.Target{Stream: "ORDERS"}},
		{Verb: "isolate", Target: faults.Target{Nodes: []cluster.NodeID{"n3"}}, Args: []byte(`{"link":"all"}`),
			For: faults.Duration(time.Hour)}, // the cluster does not converge
	} {
		step.At = new(faults.Duration(2 * time.Second))
		run := explore.Run{Steps: []engine.StepSpec{step}, Reseeds: []explore.Reseed{{Seed: 1}},
			Start: explore.Start{Seed: 1, Workloads: []string{"publish"}, FaultsFor: explore.Offset(5 * time.Second)}}
		res, err := explore.Replay(t.Context(), s, explore.Finding{Run: run}, explore.Output{})
		if len(res.Failed) != failures || !slices.Contains(res.Claims, "stream-intact") ||
			strings.Contains(strings.Join(res.Open, " "), "stream-intact") {
			t.Errorf("%s: claims %v, failed %v, open %v (%v)", step.Verb, res.Claims, res.Failed, res.Open, err)
		}
	}
}
