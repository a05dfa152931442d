package experiment_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
)

const accounts = `accounts {
  SHOP {jetstream: enabled, users: [{user: shop, password: hunter2}]}
  BANK {users: [{user: bank, password: hunter2}]}
}`

// read reads an experiment that has a nats.conf beside it.
func read(t *testing.T, content string) (*experiment.File, error) {
	t.Helper()
	path := write(t, content)
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "nats.conf"), []byte(accounts), 0o600); err != nil {
		t.Fatal(err)
	}
	return experiment.Read(path)
}

func planOf(t *testing.T, content string) plan.Plan {
	t.Helper()
	f, err := read(t, content)
	if err != nil {
		t.Fatal(err)
	}
	return f.Plan()
}

func TestTopology(t *testing.T) {
	s := planOf(t, `
cluster:
  size: 2
  domain: core
  gateways: [{name: west, server: v2.14.3, tags: [w]}]
  leafs: [{}, {name: edge, size: 2, domain: edge, hub: west, config: nats.conf}]
  nodes: {n4: {tags: [ssd], server: v2.15.3}, n9: {tags: [new]}}
faults:
  - {fault: add-node, target: n9 in west}
  - {fault: rollout, target: west, to: v2.12.4}
`).Scenario()
	var got []string
	for _, c := range s.Topology.Clusters {
		for _, n := range c.Nodes {
			got = append(got, fmt.Sprintf("%s %s/%s<%s %s%v %t %t", n.ID, c.Name, c.Domain, c.LeafOf, n.Build, n.Tags,
				n.Spare, n.Config != nil))
		}
	}
	want := []string{
		"n1 hub/core< [] false false", "n2 hub/core< [] false false", "n3 west/core< v2.14.3[w] false false",
		"n4 west/core< [w ssd] false false", "n9 west/core< v2.14.3[w new] true false", "leaf1 leaf1/<hub [] false false",
		"edge-1 edge/edge<west [] false true", "edge-2 edge/edge<west [] false true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the nodes are\n%s", strings.Join(got, "\n"))
	}
	if !s.Topology.DNS || !slices.Equal(s.Cluster.Builds, []string{"v2.12.4", "v2.14.3"}) ||
		!slices.Contains(s.Needs, cluster.CapMembers) || !slices.Contains(s.Needs, cluster.CapAddresses) {
		t.Errorf("DNS %t, builds %v, needs %v", s.Topology.DNS, s.Cluster.Builds, s.Needs)
	}
}

func TestNamesComeFromTheConfigurations(t *testing.T) {
	path := write(t, "cluster: {config: hub.conf, leafs: [{config: own.conf}, {config: hub.conf}]}")
	for name, content := range map[string]string{
		"hub.conf": "cluster {name: east}, jetstream {domain: core}", "own.conf": "jetstream {domain: far}",
	} {
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f, err := experiment.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	got := ""
	for _, c := range f.Plan().Topology.Clusters {
		got += c.Name + "/" + c.Domain + " "
	}
	if notes := strings.Join(f.Notes(), ""); got != "east/core leaf1/far leaf2/ " || !strings.Contains(notes, "of leaf2") {
		t.Errorf("the clusters are %s, and the notes %q", got, notes)
	}
}

func TestSteps(t *testing.T) {
	for faults, want := range map[string]string{
		"":                                   "",
		"{fault: kill, repeat: 2, then: 1s}": "kill 5s, wait 1s, kill 5s, wait 1s",
		"{fault: purge, target: CHAOS}, {fault: wait, for: 3s}":        "purge, converge, wait 3s",
		"{fault: kill, at: 2s}, {fault: pause, at: 1s}, {fault: stop}": "kill 5s, pause 5s, converge, stop 5s, converge",
		"{fault: stop, label: a}, {fault: step-down}, {fault: heal, target: a}, {fault: kill, target: a}": "stop, " +
			"step-down, heal of a, converge, kill of a 5s, converge",
	} {
		p := planOf(t, "load: [{do: publish, to: CHAOS}]\nfaults: ["+faults+"]")
		var got []string
		for _, s := range p.Steps {
			words := strings.TrimSuffix(s.Verb+" of "+s.Of, " of ")
			got = append(got, strings.TrimSuffix(fmt.Sprint(words, " ", s.For), " 0s"))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: %q, want %s", faults, got, want)
		}
		enginetest.Check(t, p.Scenario())
	}
}

func TestRandomStepsFollowTheOthers(t *testing.T) {
	p := planOf(t, "faults: [{fault: kill, repeat: 3}]\nrandom: {for: 20s, faults: [kill]}")
	for seed := range uint64(5) {
		drawn := p.ForRun(&engine.Plan{Kind: cluster.NATSServer, Seed: seed})
		if err := drawn.Check(); err != nil || len(drawn.Steps) <= len(p.Steps) || drawn.Random != nil {
			t.Errorf("seed %d draws %d steps: %v", seed, len(drawn.Steps)-len(p.Steps), err)
		}
	}
}

func TestInlineSettings(t *testing.T) {
	p := planOf(t, `
cluster: {config: nats.conf, leafs: [{name: edge, domain: far}]}
streams:
  - {name: A, subjects: [a], max_age: 90s, discard: new}
  - {name: B, cluster: edge, account: BANK, mirror: {name: A, domain: hub}}
consumers: [{stream: B, name: c, ack_wait: 2s, backoff: [1s], deliver_policy: new}]
load: [{do: ordered-consumer, to: B}]
faults: [{fault: step-down, target: B/c}]
`)
	a, b, c := p.Objects[0].StreamConfig, p.Objects[1], p.Objects[2]
	if a.MaxAge != 90*time.Second || a.Discard.String() != "DiscardNew" || a.Replicas != 3 {
		t.Errorf("A is %+v", a)
	}
	if b.Replicas != 1 || b.StreamConfig.Mirror.External.APIPrefix != "$JS.hub.API" {
		t.Errorf("B is %+v", b.StreamConfig)
	}
	if c.Account != "BANK" || c.Cluster != "edge" || c.ConsumerConfig.BackOff[0] != time.Second {
		t.Errorf("c is %+v, %+v", c, c.ConsumerConfig)
	}
	target := p.ForRun(&engine.Plan{}).Steps[0].Target
	if p.Workloads[0].Account != "BANK" || target.Group() != "BANK/B/c in far" {
		t.Errorf("the clients work in %q, and the step aims at %s", p.Workloads[0].Account, target.Group())
	}
}

func TestMistakesOfMeaning(t *testing.T) {
	const head = "cluster: {config: nats.conf}\nconsumers: [{stream: CHAOS, name: ship}]\nfaults:\n  - {fault: kill}\n  - "
	for content, want := range map[string]string{
		head + "{fault: kill, target: leader of CHAOZ}":               `5: there is no stream CHAOZ; did you mean "CHAOS"?`,
		head + "{fault: step-down, target: CHAOS/shop}":               `5: there is no consumer CHAOS/shop; did you mean`,
		head + "{fault: purge, target: CHAOS in account SHIP}":        `5: there is no account SHIP; did you mean "SHOP"?`,
		head + "{fault: purge, target: CHAOS in account BANK}":        "5: the stream CHAOS is in another account",
		head + "{fault: kill, target: all in west}":                   "there is no cluster west",
		head + "{fault: restore-stream, target: CHAOS}":               "5: restore-stream needs an earlier backup-stream",
		head + "{fault: purge, target: CHAOS, for: 1s}":               "5: purge is done once",
		head + "{fault: add-node, target: n2}":                        "5: n2 is a member already",
		head + "{fault: heal, target: down}":                          `5: no earlier step with the label "down"`,
		head + "{fault: reload, set: {port: 1}}":                      "5: port cannot be changed",
		head + "{fault: reload, config: new.conf}":                    "5: config: open ",
		head + "{fault: upgrade, to: 2.15}":                           `5: cannot find the server "2.15"`,
		head + "{fault: push-account, jwt: nats.conf}":                "5: push-account: jwt must name a file",
		"cluster: {size: 1}\nfaults: [{fault: add-node, target: n2}]": "n2 cannot join a single node",
		"cluster: {server: membershipd, leafs: 1}":                    "1: membershipd forms one cluster",
		"cluster: {server: membershipd}\nfaults: [{fault: reload}]":   "2: reload needs nats-server",
		"cluster:\n  nodes:\n    n7: {tags: [a]}":                     "3: there is no node n7",
		"cluster: {leafs: 1}\nstreams: [{name: A, cluster: leaf1}]":   "2: leaf1 has no JetStream",
		"streams:\n  - {name: A}\n  - {name: A, replicas: 1}":         "3: A is defined twice",
		"streams: [{subjects: [a]}]":                                  `1: streams needs the key "name" or "file"`,
		"\nconsumers: [{stream: A, name: c}]":                         "2: there is no stream A",
		"\nload: [{do: publish, to: A, from: n9}]":                    "2: publish to A: from is n9",
		"\nchecks: {copies_complete: [CHAOS]}":                        "chaos.yaml:2: ",
		"\nrandom: {for: 1m, faults: [edit-consumer]}":                "2: edit-consumer cannot be picked at random",

		head + "{fault: kill, target: n4}\n  - {fault: add-node, target: n4}": "5: n4 is not in the cluster yet",
		head + "{fault: mark, label: faults-end}":                             "5: the run sets the mark",
		head + "{fault: reload, set: &a {b: *a}}":                             "contains itself",
		head + "{fault: kill-all}":                                            "5: kill-all needs a later start",
		head + "{fault: pause-clients}":                                       "5: pause-clients needs a later resume",
		head + "{fault: wait-ops, target: CHAOZ, count: 5}":                   "5: no test client writes to CHAOZ",
		head + "{fault: choose, label: a, target: leader of CHAOZ}":           "5: there is no stream CHAOZ",
	} {
		if _, err := read(t, content); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v, want %q", content, err, want)
		}
	}
}

func TestReleasedOptionWithoutUseIsNamed(t *testing.T) {
	f, err := read(t, "load: [{do: key-value, to: a, size: 9}]")
	if err != nil || !strings.Contains(strings.Join(f.Notes(), ""), "'size' of key-value to a is left out") {
		t.Errorf("%v: %+v", err, f)
	}
}

const everything = `
seed: 4
cluster: {config: nats.conf, leafs: [{config: nats.conf}]}
streams: [{name: A, subjects: [a.>], max_bytes: 9007199254740993}]
load: [{do: publish, to: A, headers: {X: 1}}]
faults: [{fault: reload, set: {accounts: {BANK: {users: [{user: b, password: hunter2}]}}}}, {fault: kill, at: 1s}]
random: {for: 20s, faults: [kill, step-down]}
checks: {failed_publishes: 0}
`

func TestPlanSurvivesJSON(t *testing.T) {
	p := planOf(t, everything)
	content, err := p.JSON()
	if err != nil {
		t.Fatal(err)
	}
	again, err := plan.Parse(content)
	if err == nil {
		err = again.Check()
	}
	if err != nil || !reflect.DeepEqual(again, p) {
		t.Fatalf("%v\n%+v, want\n%+v", err, again, p)
	}
	again.Config.Settings["leafnodes"] = cluster.Settings{"remotes": []any{cluster.Settings{"url": "nats://192.0.2.1"}}}
	if err := again.Check(); err == nil || !strings.Contains(err.Error(), "leafnodes is unknown, or has addresses") {
		t.Errorf("a plan that leads out of the test: %v", err)
	}
}

func TestPublicPlanHasNoSecret(t *testing.T) {
	p := planOf(t, everything)
	public, _ := p.Redacted().JSON()
	whole, _ := p.JSON()
	if n := strings.Count(string(whole), "hunter2"); n != 5 || strings.Contains(string(public), "hunter2") {
		t.Errorf("the whole plan has the password %d times, and the public one is %s", n, public)
	}
	if err := p.Redacted().Check(); err == nil || !strings.Contains(err.Error(), "'set' of reload") {
		t.Errorf("a plan without its secrets: %v", err)
	}
	if err := planOf(t, "faults: [{fault: kill}]").Redacted().Check(); err != nil {
		t.Errorf("a plan that has no secrets: %v", err)
	}
}

func TestBackendThatCannotPlay(t *testing.T) {
	f, err := read(t, "faults:\n  - {fault: kill}\n  - {fault: latency}\n")
	if err != nil {
		t.Fatal(err)
	}
	err = f.Locate(f.Plan().CheckBackend("x", cluster.Capabilities{cluster.CapNetwork: "it has no network"},
		func([]cluster.Capability) string { return "use y" }))
	if want := ":3: the backend x cannot run latency: it has no network; use y"; err == nil ||
		!strings.HasSuffix(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
}

func TestReloadNamesTheLinksThatItLeavesOut(t *testing.T) {
	for content, noted := range map[string]bool{"debug: true": false, "leafnodes {compression: off}": true} {
		path := write(t, "faults: [{fault: reload, config: new.conf}]")
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), "new.conf"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := experiment.Read(path)
		if err != nil {
			t.Fatal(err)
		}
		if notes := strings.Join(f.Notes(), "\n"); strings.Contains(notes, "a reload takes those with 'set'") != noted {
			t.Errorf("%s has the notes %q", content, notes)
		}
	}
}
