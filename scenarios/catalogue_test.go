package scenarios_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

func TestCatalogue(t *testing.T) {
	enginetest.Check(t, scenarios.All()...)
	enginetest.CheckTraffic(t, scenarios.All()...)
	names, families := map[string]bool{}, map[string]bool{}
	for _, s := range scenarios.All() {
		if names[s.Name] {
			t.Errorf("two scenarios are called %q", s.Name)
		}
		names[s.Name], families[s.Family] = true, true
	}
	for _, f := range scenarios.RequiredFamilies {
		if !families[f] {
			t.Errorf("the required family %q has no scenario", f)
		}
	}
}

// The built-in policy of the gate requires only what the catalogue has.
func TestGateKnowsTheCatalogue(t *testing.T) {
	policy, err := gate.Default()
	if err != nil {
		t.Fatal(err)
	}
	for _, required := range policy.Require {
		if !slices.ContainsFunc(scenarios.All(), func(s engine.Scenario) bool {
			return s.Name == required || s.Family == required
		}) {
			t.Errorf("the gate requires %q, and there is no such scenario or family", required)
		}
	}
}

// The gate stops at a scenario that a run has planned and not run.
func TestRunsPlanOnlyWhatTheirBuildCanRun(t *testing.T) {
	for _, s := range scenarios.All() {
		for _, kind := range []cluster.Kind{cluster.Membershipd, cluster.NATSServer} {
			if why := s.Applies(kind, nil); why != "" && scenarios.AppliesTo(kind, s) {
				t.Errorf("a full run on %s plans %s, but %s", kind, s.Name, why)
			}
		}
	}
}

// Two scenarios, or two seeds, never share a plan's own seed.
func TestPlansHaveSeedsOfTheirOwn(t *testing.T) {
	seen := map[uint64]string{}
	for _, s := range scenarios.All() {
		for seed := range uint64(20) {
			own := engine.NewPlan(s, cluster.Membershipd, seed, false, engine.RandomFaults{}).Seed
			at := fmt.Sprintf("%s with seed %d", s.Name, seed)
			if other, ok := seen[own]; ok {
				t.Errorf("%s and %s have the same seed of their own", other, at)
			}
			seen[own] = at
		}
	}
}

// No scenario passes if its cluster cannot be created, or if its nodes do not start.
func TestBrokenClusters(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, s := range scenarios.All() {
		if s.Mode.NoCluster {
			continue
		}
		builds := func(set *engine.Settings) {
			set.Build = cluster.Build{Kind: enginetest.Kinds(s)[0]}
			set.Previous = map[cluster.Kind]cluster.Build{
				cluster.Membershipd: {Kind: cluster.Membershipd}, cluster.NATSServer: {Kind: cluster.NATSServer},
			}
		}
		t.Run(s.Name, func(t *testing.T) {
			b := &enginetest.Backend{T: t, CreateErr: enginetest.ErrBroken}
			enginetest.Execute(t.Context(), t, s, b, builds, enginetest.WithHosts(b)).
				WantInconclusive(t, "create the cluster: "+enginetest.ErrBroken.Error())
			b = &enginetest.Backend{T: t, Prepare: func(c *enginetest.Cluster) {
				for _, n := range c.Members {
					n.StartErr = enginetest.ErrBroken
				}
			}}
			want := enginetest.ErrBroken.Error()
			if s.Mode.SystemdHosts {
				want = "the nodes are not hosts"
			}
			enginetest.Execute(t.Context(), t, s, b, builds, enginetest.WithHosts(b)).WantInconclusive(t, want)
		})
	}
}

// A gate derives the same claims from what a run recorded.
func TestExpected(t *testing.T) {
	for _, s := range scenarios.All() {
		for _, kind := range enginetest.Kinds(s) {
			for _, full := range []bool{false, true} {
				r := enginetest.DryRun(t, s, kind, 7, full)
				r.Chosen = map[string][]cluster.NodeID{"survivor": {"n2"}, "disk-full": {"n3"}}
				claims, inputs, err := r.Claims()
				if err != nil {
					t.Fatal(err)
				}
				ev := reports.Evidence{Scenario: s.Name, Variant: s.Variant(), Seed: 7,
					Build: reports.Build{Kind: string(r.Plan.Kind)}, Inputs: inputs}
				got, err := scenarios.Expected(ev, &history.History{})
				if err != nil {
					t.Fatal(err)
				}
				a, errA := json.Marshal(claims)
				b, errB := json.Marshal(got.Claims)
				if errA != nil || errB != nil || string(a) != string(b) || got.Family != s.Family {
					t.Errorf("%s: the run made the claims\n%s\nand the gate expects\n%s", s.Name, a, b)
				}
			}
		}
	}
}

// A claim about consumers counts the clients of the standard traffic. A client that never received
// anything could otherwise be missed.
func TestConsumersAreCounted(t *testing.T) {
	clients := map[string]int{}
	for _, w := range traffic.Standard(&engine.Plan{}) {
		switch w := w.(type) {
		case *workload.OrderedConsumer:
			clients["ordered"] = w.Clients
		case *workload.Watcher:
			clients["watch"] = w.Clients
		}
	}
	judged := 0
	for _, c := range traffic.ConsumerClaims() {
		if c.Spec.Checker != (check.Consumers{}).Name() {
			continue
		}
		judged++
		var want check.Consumers
		if err := json.Unmarshal(c.Spec.Params, &want); err != nil {
			t.Fatal(err)
		}
		if kind := want.Kinds[0]; want.MinClients != clients[kind] || !slices.Equal(want.Clients, []string{kind + "-"}) {
			t.Errorf("%s demands %d clients %q, and there are %d", c.ID, want.MinClients, want.Clients, clients[kind])
		}
	}
	if judged != 2 {
		t.Errorf("%d claims about consumers, want 2", judged)
	}
}
