package experiment_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

func TestNodesHaveVariablesAndFlagsOfTheirOwn(t *testing.T) {
	t.Setenv("TEST_TOKEN", "secret")
	f, err := readBeside(t, `
cluster:
  size: 2
  config: input
  env: {TEST_DISK: ssd}
  args: [--auth, "${TEST_TOKEN}", --name, "${TEST_UNSET}"]
  nodes:
    n1: {env: {TEST_ZONE: a}}
    n2: {env: {TEST_ZONE: b, TEST_DISK: hdd}, args: [--auth, other]}`, "server_tags: [$TEST_ZONE, $TEST_DISK]")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"[a ssd]secret", "[b hdd]other"} {
		if c := f.Plan().Topology.Nodes()[i].Config; fmt.Sprint(c.Tags(), c.Token) != want {
			t.Errorf("node %d has %+v, want %s", i+1, c, want)
		}
	}
}

func TestStreamThatTheConfigurationRefuses(t *testing.T) {
	for config, want := range map[string]string{
		"jetstream { max_file: 0 }":                               ":2: the configuration has no file storage",
		"accounts { A { jetstream { max_bytes_required: on } } }": ":2: the configuration has max_bytes_required",
	} {
		_, err := readBeside(t, "cluster: {config: input}\nstreams: [{name: S}]", config)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", config, err, want)
		}
	}
}

func TestEncryptedReplicasAreComparedByReports(t *testing.T) {
	f, err := readBeside(t, "cluster: {config: input}", "JetStream { EK: secret }")
	if err != nil {
		t.Fatal(err)
	}
	r, params := enginetest.DryRun(t, f.Scenario(), cluster.NATSServer, 1, false), ""
	for _, c := range f.DataClaims(r) {
		if c.ID == "replicas-agree" {
			params += string(c.Spec.Params)
		}
	}
	if !strings.Contains(params, `"jsz"`) || !strings.Contains(fmt.Sprint(r.Unexamined()), "encryption") {
		t.Errorf("compared: %s; not examined: %q", params, r.Unexamined())
	}
}
