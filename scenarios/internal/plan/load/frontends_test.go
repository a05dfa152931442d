package load_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/catalogue/features"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// fromFile reads an experiment with these workloads, and a stream OWN with a consumer.
func fromFile(t *testing.T, specs []load.Spec, kind cluster.Kind) *experiment.File {
	t.Helper()
	var lines []map[string]any
	for _, s := range specs {
		line := map[string]any{"do": s.Do}
		if s.To != "" {
			line["to"] = s.To
		}
		if len(s.Args) > 0 {
			if err := json.Unmarshal(s.Args, &line); err != nil {
				t.Fatal(err)
			}
		}
		lines = append(lines, line)
	}
	content := map[string]any{"load": lines, "streams": []any{map[string]any{"name": "OWN", "subjects": []string{"own"}}},
		"consumers": []string{"reader.json"}}
	if kind != cluster.NATSServer {
		content["cluster"] = map[string]any{"server": kind}
	}
	text, err := json.Marshal(content) // which is YAML too
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	reader := []byte(`{"stream_name": "OWN", "config": {"durable_name": "reader", "ack_policy": "explicit"}}`)
	if err := errors.Join(os.WriteFile(path, text, 0o600),
		os.WriteFile(filepath.Join(filepath.Dir(path), "reader.json"), reader, 0o600)); err != nil {
		t.Fatal(err)
	}
	f, err := experiment.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// plans fails unless the scenario starts the clients of the specs, and makes their claims.
func plans(t *testing.T, s engine.Scenario, specs []load.Spec, c load.Context) {
	t.Helper()
	r, err := engine.Planned(s, c.Kind, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	set, err := load.Make(specs, c)
	if err != nil {
		t.Fatal(err)
	}
	var has []string
	for _, step := range r.Steps {
		has = append(has, step.Name)
		for _, w := range step.Clients {
			has = append(has, w.Name())
		}
	}
	for _, claim := range s.Claims(r) {
		has = append(has, claim.Spec.Checker)
	}
	var want []string
	for _, step := range slices.Concat(set.BeforeFaults(), set.Before(), set.After()) {
		want = append(want, step.Name)
	}
	for _, w := range set.Clients() {
		want = append(want, w.Name())
	}
	claims := set.Claims(r)
	for _, claim := range claims {
		want = append(want, claim.Spec.Checker)
	}
	if len(claims) == 0 && !c.Exploring {
		t.Error("the workload makes no claim")
	}
	for _, name := range want {
		if !slices.Contains(has, name) {
			t.Errorf("%s lacks %q", s.Name, name)
		}
	}
}

func TestEveryWorkloadIsInEveryFrontEnd(t *testing.T) {
	for _, kind := range []cluster.Kind{cluster.NATSServer, cluster.Membershipd} {
		var all []load.Spec
		for _, d := range load.All() {
			if d.RunsOn(kind) {
				all = append(all, d.Example()...)
			}
		}
		plans(t, features.EveryWorkload(), all, load.Context{Kind: kind})
	}
	for _, d := range load.All() {
		t.Run(d.Name, func(t *testing.T) {
			if d.To == load.ToConsumer {
				specs := []load.Spec{{Do: load.Publish, To: "OWN"}, {Do: d.Name, To: "OWN/reader"}}
				f := fromFile(t, specs, cluster.NATSServer)
				for _, s := range []engine.Scenario{f.Scenario(), explore.Experiment(f, simulated.Exploration{})} {
					plans(t, s, specs, load.Context{Kind: cluster.NATSServer})
				}
				return
			}
			kind := cluster.NATSServer
			if !d.RunsOn(kind) {
				kind = cluster.Membershipd
			}
			plans(t, fromFile(t, d.Example(), kind).Scenario(), d.Example(), load.Context{Kind: kind})
			explored := explore.Scenario(simulated.Exploration{Workloads: []string{d.Name}})
			plans(t, explored, d.ExplorationSpecs(), load.Context{Kind: kind, Exploring: true})
		})
	}
}
