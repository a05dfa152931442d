//go:build long

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

const oneStream = "cluster: {size: 1}\nstreams: [{name: S, subjects: [s], storage: memory}]\nscript:\n"

// simulateScript returns the folder of the proofs.
func simulateScript(t *testing.T, verb, file string, code int, says string) string {
	t.Helper()
	program.NeedSimulation(t)
	out := t.TempDir()
	r := executeWithin(t, runBound, ".", binary(t), nil, verb, file, "--backend=simulation", "--seed=1", "--out", out)
	if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.out+r.err), " "), says) {
		t.Fatalf("exit %d, want %d with %q:\n%s%s", r.code, code, says, r.out, r.err)
	}
	return out
}

func TestEveryStepOfAScript(t *testing.T) {
	t.Parallel()
	simulateScript(t, "run", "../../scenarios/experiment/testdata/every-step.yaml", exitOK, "PASS as-wanted")
}

func TestVerdictsOnScripts(t *testing.T) {
	t.Parallel()
	const wantOne = "\n- {info: S, want: {messages: 1}}"
	for _, c := range []struct {
		steps string
		code  int
		says  string
	}{
		{"- {publish: s, want: {seq: 2, within: 5s}}", exitFail,
			"line 4 failed: wanted {seq: 2} within 5s, and got {seq: 1}"},
		{"- publish: {subject: s, ttl: 1m}" + wantOne, exitInconclusive, "per-message TTL is disabled"},
		{`- publish: {subject: s, count: 2}
- consumer: {stream: S, name: full, max_ack_pending: 1, ack_wait: 1h}
- fetch: full
- consumer: {stream: S, name: delayed, ack_wait: 1s}
- fetch: delayed
- ack: {consumer: delayed, seq: 1, as: nak, delay: 1h}`, exitOK, "PASS model-allows"},
		{`- publish: {subject: s, data: !!binary /wD+}
- {get: {stream: S, seq: 1}, want: {data: !!binary /wD+}}
- consumer: {stream: S, name: c}
- {fetch: c, want: {data: !!binary /wD+}}`, exitOK, "PASS model-allows"},
		{"- publish: elsewhere" + wantOne, exitInconclusive, `line 4, publish elsewhere "m-2": no`},
		{"- consumer: {stream: S, name: c}\n- ack: {consumer: c, seq: 1}", exitInconclusive, "was not delivered"},
		{"- {request: $JS.API.STREAM.LIST, want: {totl: 0}}", exitInconclusive, "has no field totl"},
	} {
		simulateScript(t, "run", write(t, oneStream+c.steps, t.TempDir(), "chaos.yaml"), c.code, c.says)
	}
}

func TestOnlyATimelyAnswerSatisfiesAWant(t *testing.T) {
	t.Parallel()
	const threeNodes = "streams: [{name: S, subjects: [s]}]\nscript:\n- publish: s\n"
	for _, c := range []struct{ fault, want, says string }{
		{"pause", "{messages: 1, within: 1s}", "within 1s, and got no answer"},
		{"kill", "{error: true}", "wanted an error, and got no error"},
	} {
		steps := "- " + c.fault + ": {leader: S, label: x}\n- {info: S, want: " + c.want + "}\n- heal: x"
		simulateScript(t, "run", write(t, threeNodes+steps, t.TempDir(), "chaos.yaml"), exitFail, c.says)
	}
}

func TestOnlyALastingOutageIsTheWantedErrorOfAWrite(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fault string
		code  int
		says  string
	}{
		{"isolate: {target: n1, label: x}", exitOK, "PASS as-wanted"}, // the client is on n1
		{"kill: {leader: S, label: x}", exitInconclusive, "does not show that the server refuses"},
	} {
		text := "streams: [{name: S, subjects: [s]}]\nscript:\n- publish: s\n- " + c.fault +
			"\n- {publish: s, want: {error: true}}\n- heal: x"
		simulateScript(t, "run", write(t, text, t.TempDir(), "chaos.yaml"), c.code, c.says)
	}
}

func TestOnlyTheRecipientsOutageIsTheWantedError(t *testing.T) {
	t.Parallel()
	const (
		streams = "cluster: {nodes: {n3: {tags: [x]}}}\nstreams: [{name: S, subjects: [s]}, " +
			"{name: R1, subjects: [r], replicas: 1, placement: {tags: [x]}}]\nscript:\n"
		killLeader = "- {request: {subject: $JS.API.STREAM.LEADER.STEPDOWN.S, body: {placement: {preferred: n3}}}, " +
			"optional: true}\n- converge\n- kill: {target: n3, label: x}\n"
		election, passes = "does not show that the server refuses", "PASS as-wanted"
	)
	for name, c := range map[string]struct {
		steps string
		code  int
		says  string
	}{
		"an election after a restart": {"- restart: {target: all, for: 0s, then: 0s}\n" +
			"- {publish: s, want: {error: true}}", exitInconclusive, election},
		"another stream is offline": {killLeader + "- {publish: s, want: {error: true}}\n- heal: x",
			exitInconclusive, election},
		"its stream is offline": {killLeader + "- {publish: r, want: {error: true}}\n- heal: x", exitOK, passes},
		"there is no recipient": {"- {publish: nowhere, want: {error: true}}\n" +
			"- {publish: nowhere, async: true, want: {error: true}}\n" +
			"- consumer: {stream: S, name: c}\n- delete-consumer: c\n- wait: 1s\n- {fetch: c, want: {error: true}}\n" +
			"- delete-stream: R1\n- wait: 1s\n" +
			"- {get: {stream: R1, seq: 1, direct: true}, want: {error: true, within: 2s}}",
			exitOK, passes},
	} {
		t.Run(name, func(t *testing.T) {
			simulateScript(t, "run", write(t, streams+c.steps, t.TempDir(), "chaos.yaml"), c.code, c.says)
		})
	}
}

func TestAScriptNeedsNoStream(t *testing.T) {
	t.Parallel()
	const core = "cluster: {size: 1}\n" +
		"script: [subscribe: a, publish: {subject: a, core: true}, {received: a, want: {messages: 1, within: 1s}}]"
	simulateScript(t, "run", write(t, core, t.TempDir(), "chaos.yaml"), exitOK, "PASS as-wanted")
}

// The model excuses the loss of a stream in memory. Without the publish, the want would fail for another reason.
const lostByKill = oneStream +
	"- publish: s\n- info: S\n- kill: {target: n1, for: 0s}\n- {info: S, want: {messages: 1}}\n"

func TestAShrunkScriptKeepsWhatItsWantNeeds(t *testing.T) {
	t.Parallel()
	simulateScript(t, "shrink", write(t, lostByKill, t.TempDir(), "chaos.yaml"), exitOK,
		`line 4 publish s "m-2" line 6 kill on n1 line 7 STREAM.INFO`)
}

func TestAnExportedScriptChecksItsWants(t *testing.T) {
	t.Parallel()
	proofs := simulateScript(t, "run", write(t, lostByKill, t.TempDir(), "chaos.yaml"), exitFail, "FAIL as-wanted")
	server, err := program.Server(t.Context(), program.LatestServer, program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for from, want := range map[string]string{
		filepath.Join(proofs, "chaos"): "BUG: line 7",
		write(t, oneStream+"- {publish: s, want: {seq: 1}}", t.TempDir(), "good.yaml"): "--- PASS",
	} {
		dir := filepath.Join(t.TempDir(), "issue")
		if r := executeWithin(t, runBound, ".", binary(t), nil, "export", from, dir); r.code != exitOK {
			t.Fatalf("%+v", r)
		}
		files, _ := filepath.Glob(filepath.Join(dir, "*.go")) // named one by one, they use this module's client
		r := executeWithin(t, runBound, ".", "go", append(os.Environ(), "CGO_ENABLED=0", "NATS_SERVER="+server.Path),
			append([]string{"test", "-v", "-trimpath", "-vet=off"}, files...)...)
		if !strings.Contains(r.out, want) {
			t.Errorf("want %q:\n%s%s", want, r.out, r.err)
		}
	}
}
