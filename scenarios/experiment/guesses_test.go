package experiment_test

import (
	"strings"
	"testing"
)

// These were first tries of people who wrote down a bug report.
func TestGuessLeadsToTheRightWord(t *testing.T) {
	for content, want := range map[string]string{
		"cluster: {version: v2.12.4}":              `did you mean "server"?`,
		"cluster: {server: 2.12.4}":                `did you mean "v2.12.4"?`,
		"cluster: {nodes: 5}":                      "write 'size: 5'",
		"cluster: {clusters: [a, b]}":              `did you mean "gateways"?`,
		"cluster: {leafs: [{name: a, remote: b}]}": `did you mean "hub"?`,
		"cluster: {leafs: [{url: b}]}":             "its keys are account, args, config, domain,",
		"streams: [{name: A, domain: b}]":          `did you mean "cluster"?`,
		"streams: [{name: A, colour: b}]":          "'chaos init --schema' lists",
		"consumers: [{stream_name: A}]":            `did you mean "stream"?`,
		"steps: []":                                `did you mean "faults"?`,
		"faults: [{fault: scale}]":                 `did you mean "edit-stream"?`,
		"faults: [{fault: kill, duration: 1s}]":    `did you mean "for"?`,
		"seed: 99999999999999999999":               "it is too large",
	} {
		if _, err := read(t, content); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v, want %q", content, err, want)
		}
	}
}

func TestActionThatCannotWorkIsRefused(t *testing.T) {
	const edit, deleted = "{fault: edit-stream, target: CHAOS, set: ", "{fault: delete-stream, target: CHAOS}, "
	for steps, want := range map[string]string{
		edit + "{replicas: 4}}": "asks for 4 replicas, but the cluster has only 3 nodes",
		"{fault: add-node, target: n4}, " + edit + "{replicas: 4}}": "",
		edit + "{num_replicas: 99999999999}}":                       "nats-server allows at most 5",
		edit + "{placement: {tags: [hdd]}}}":                        "no node has the tag hdd",
		edit + "{sources: [{name: A, filter: a}]}}":                 `did you mean "filter_subject"?`,
		"{fault: move-stream, target: CHAOS, tags: [hdd]}":          "no node has the tag hdd",
		"{fault: move-stream, target: CHAOS, tags: [SSD]}":          "",
		"{fault: peer-remove, target: n1, stream: A}":               "there is no stream A",
		"{fault: kill, for: 99h}":                                   "more than 24h",
		"{fault: peer-remove, target: all}":                         "leaves no cluster",
		deleted + "{fault: purge, target: CHAOS}":                   "an earlier step deletes CHAOS",
		deleted + deleted:                                           "",
		"{fault: add-node, target: n4, repeat: 2}":                  "",
		deleted + "{fault: kill, target: n1}":                       "",
		"{fault: backup-stream, target: CHAOS}, " + deleted +
			"{fault: restore-stream, target: CHAOS}, {fault: purge, target: CHAOS}": "",
	} {
		_, err := read(t, "cluster: {tags: [ssd]}\nfaults: ["+steps+"]")
		if (err == nil) != (want == "") || err != nil &&
			(!strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "chaos.yaml:2: ")) {
			t.Errorf("%s\ngives %v, want %q", steps, err, want)
		}
	}
}

func TestOnlyNATSServerMovesAReplicaOffANode(t *testing.T) {
	const move = "\nstreams: [{name: A, replicas: 1}]\nfaults: [{fault: move-stream, target: A, from: leader}]"
	if _, err := read(t, "cluster: {server: v2.15.3}"+move); err != nil {
		t.Error(err)
	}
	_, err := read(t, "cluster: {server: membershipd}"+move)
	if err == nil || !strings.Contains(err.Error(), "move-stream needs nats-server") {
		t.Errorf("on membershipd: %v", err)
	}
}

func TestEditIsWrittenLikeAStream(t *testing.T) {
	p := planOf(t, `
cluster: {leafs: [{name: edge, domain: far}]}
streams: [{name: A, cluster: edge, max_bytes: 1GB}, {name: B}]
load: [{do: publish, to: A, size: 2KiB}]
faults:
  - {fault: edit-stream, target: B, set: {max_age: 1h, max_bytes: 1MB, sources: [{name: A, domain: far}]}}
checks: {copies_complete: [B]}
`)
	const want = `{"set":{"max_age":"1h","max_bytes":1048576,"sources":[{"external":{"api":"$JS.far.API"},"name":"A"}]}}`
	if got := string(p.Steps[0].Args); got != want {
		t.Errorf("the edit is %s", got)
	}
	bytes := p.Objects[0].StreamConfig.MaxBytes
	if bytes != 1<<30 || !strings.Contains(string(p.Workloads[0].Args), "2048") {
		t.Errorf("A takes %d bytes, and its clients have %s", bytes, p.Workloads[0].Args)
	}
}

func TestReportTellsWhereEachNodeIs(t *testing.T) {
	got := planOf(t, "cluster: {gateways: [{name: west, size: 2}], leafs: [{name: shop, hub: west}]}").TopologySummary()
	if got != "6 nodes (hub: n1 n2 n3; west: n4 n5; shop: leaf of west)" {
		t.Error(got)
	}
}
