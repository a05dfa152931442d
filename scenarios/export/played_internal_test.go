//go:build long

package export

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

const (
	oneNode    = "cluster: {size: 1}\nstreams: [{name: S, subjects: [s]}]\n"
	threeNodes = "streams: [{name: S, subjects: [s], replicas: 3}]\n"
	passes     = "--- PASS"
)

// writtenScripts show no bug on a correct server. Each test must print all texts of its output.
var writtenScripts = map[string]struct {
	file   string
	output []string
}{
	// The second fault keeps the cluster from converging between the heal and the publish.
	"reconnects": {threeNodes + `script:
- {subscribe: news, from: n2}
- kill: {target: n2, label: down}
- kill: {target: n3, label: longer}
- heal: down
- {publish: {subject: news, core: true}, from: n2}
- {received: news, want: {messages: 1, within: 5s}}
- heal: longer`, []string{passes}},

	"subscribers": {threeNodes + `script:
- {subscribe: s, from: n2}
- {subscribe: s, from: n3}
- publish: s
- {received: s, from: n2, want: {messages: 1, within: 5s}}
- {received: s, want: {messages: 2, within: 5s}}
- {unsubscribe: s, from: n3}
- publish: s
- {received: s, from: n2, want: {messages: 2, within: 5s}}
- {received: s, from: n3, want: {messages: 1}}`, []string{passes}},

	// The leader answers a deletion once its files are gone, so n3 must lead. If n3 restarted with its old replica,
	// nats-server could restore into that replica, and fail. The step-down is refused if n3 already leads.
	"restore": {threeNodes + `script:
- publish: {subject: s, count: 3}
- {backup-stream: S, from: n2}
- {request: {subject: $JS.API.STREAM.LEADER.STEPDOWN.S, body: {placement: {preferred: n3}}}, optional: true}
- converge: {}
- delete-stream: S
- kill: {target: n3, for: 0s}
- {restore-stream: S, from: n3}
- {info: S, want: {messages: 3, within: 20s}}`, []string{passes}},

	"async-outlasts-a-fault": {threeNodes + `script:
- {request: {subject: $JS.API.CONSUMER.CREATE.S.c, body: {stream_name: S, config: {name: c, durable_name: c,
    ack_policy: explicit}}}}
- {fetch: {consumer: S/c, expires: 20s}, async: true, want: {messages: 1}}
- converge: {}
- publish: s`, []string{passes}},

	"leaves-a-paused-node": {threeNodes + `script:
- {subscribe: news, from: n2}
- pause: {target: n1, label: frozen}
- publish: {subject: news, core: true}
- {received: news, want: {messages: 1, within: 5s}}
- heal: frozen`, []string{passes}},

	"stops-a-paused-node": {oneNode + `script:
- pause: {target: n1, label: frozen}
- stop: {target: n1, label: down}
- heal: down
- heal: frozen`, []string{"another failure: n1 is paused, so it cannot shut down"}},

	"pinned": {threeNodes + `script:
- kill: {target: n2, label: down}
- {publish: s, from: n2, want: {error: cluster unavailable}}
- {publish: {subject: s, core: true}, from: n2}
- heal: down
- {publish: s, from: n2, optional: true}`,
		[]string{"line 4, s, did not happen as written: the client could not send it", "line 5, s, did not happen"}},

	"no-subscriber": {threeNodes + `script:
- {publish: nowhere, want: {error: true}}
- {subscribe: news, from: n2}
- kill: {target: n2, label: down}
- {received: news, want: {messages: 0}}
- heal: down`, []string{"line 6, news, did not happen as written: its subscriber has no connection"}},

	"missed": {oneNode + `script:
- restore-stream: S
- backup-stream: S
- restore-stream: S
- subscribe: news
- unsubscribe: news
- unsubscribe: news
- subscribe: mute
- {request: mute, async: true, want: {error: false}}
- kill: {target: n1, label: down}
- kill: {target: n1, label: again}
- converge: {}
- heal: again
- heal: down
- {info: S, want: {messages: 1}}`,
		[]string{"has no complete backup", "line 6, $JS.API.STREAM.RESTORE.S, did not happen", "has ended already",
			"the connection broke", "n1 is not running", "cannot converge",
			"undecided after another failure: line 17"}},
}

func TestAWrittenStepHappensOrProvesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	server, err := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll("testdata") })
	for name, c := range writtenScripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			out := runExported(t, name, c.file, server.Path)
			for _, want := range c.output {
				if !strings.Contains(out, want) {
					t.Errorf("want %q in:\n%s", want, out)
				}
			}
			if strings.Contains(out, "BUG") {
				t.Errorf("a correct server has a bug:\n%s", out)
			}
		})
	}
}

// runExported exports an experiment file, and returns the output of its test.
func runExported(t *testing.T, name, file, server string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	test, _, err := ReadScript(path)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join("testdata", name) // in this module, which has nats.go
	_, err = test.Write(dir)
	if err := errors.Join(err, os.Remove(filepath.Join(dir, "go.mod"))); err != nil {
		t.Fatal(err)
	}
	run := exec.CommandContext(t.Context(), "go", "test", "-v", "-vet=off", "-count=1", "./"+dir)
	run.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath", "NATS_SERVER="+server)
	out, _ := run.CombinedOutput() // a missed step fails the test
	return string(out)
}
