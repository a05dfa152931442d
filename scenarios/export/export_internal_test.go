package export

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/cluster"
)

// byHand are steps of published bugs that no script can have, or that only one bug needs.
var byHand = []string{
	"create the bucket", "update keys that do not exist", "edit the stream", "roll the bucket up through one key",
	"make the third node the leader of the copies", "wait until 12.5s after the last reset",
	"supervise the daemons: one that exits with an error is restarted", "publish to the streams with a maximum age",
	"make one node the leader of all these streams", "count the messages: before", "count the messages: wrong",
	"count the messages: corrected", "create streams for 5s",
}

// TestStepsOfPublishedBugs notices steps that do not say what they do.
func TestStepsOfPublishedBugs(t *testing.T) {
	for _, b := range regress.PublishedBugs() {
		r, err := engine.Planned(b.Scenario, cluster.NATSServer, 1, false)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range r.Steps {
			if known := s.Spec.Verb != ""; known == slices.Contains(byHand, s.Name) {
				t.Errorf("%s: the step %q has a translation: %v", b.ID, s.Name, s.Spec.Verb != "")
			}
		}
	}
}

// run is the record of a run on three nodes, as earlier releases wrote it.
func run() (reports.Proof, *history.History) {
	h := &history.History{}
	at := int64(0)
	phase := func(name string) {
		at += int64(time.Second)
		h.Events = append(h.Events, history.Event{At: at, Kind: "phase", Name: name})
	}
	fault := func(name, detail string, nodes ...string) {
		h.Events = append(h.Events, history.Event{At: at, Kind: "fault", Stage: history.StageInForce, Name: name,
			Detail: detail, Nodes: nodes})
	}
	for _, n := range []string{"n1", "n2", "n3"} {
		h.Health = append(h.Health, history.Health{Node: n})
		h.Replicas = append(h.Replicas, history.Replica{Node: n, Target: "BUS/ORDERS", Source: history.SourceJsz,
			Replicas: 3, Msgs: 10, Bytes: 3660})
	}
	phase("start the nodes in turn until they form a cluster")
	phase("start clients: publishers to ORDERS, pull consumer of ORDERS, descriptions of streams")
	for i := range int64(20) {
		h.Ops = append(h.Ops, history.Op{Kind: history.Publish, Target: "ORDERS", Key: "orders.p0", Client: "pub-0",
			Invoke: at + i*int64(100*time.Millisecond), Outcome: history.OK})
	}
	phase("start clients: publishers to ORDERS")
	phase("mark kill")
	phase("under load for 3.25s")
	phase("inject stopped on follower of BUS/ORDERS")
	fault("stopped kill[n2]", "n2: exit code 137", "n2")
	phase("inject damaged on the nodes of stopped")
	fault("damaged flip(block 1 of BUS/ORDERS)[n2]",
		"n2: jetstream/BUS/streams/ORDERS/msgs/1.blk at 2796202: 21, before 20; 8388000 bytes, before 8388000 (stopped)",
		"n2")
	phase("heal damaged")
	phase("heal stopped")
	phase("inject cut on a random node")
	fault("cut isolate[n3]", "n3: rules in force", "n3")
	phase("heal cut")
	phase("stop all nodes with SIGKILL")
	phase("start n2, n1, 1.5s apart")
	phase("wait until every /healthz is 200")
	phase("try to make the node of stopped the leader of the orders")
	phase("stop the clients and read everything back")
	return reports.Proof{Evidence: reports.Evidence{Scenario: "example", Doc: "a node\nis damaged",
		Build: reports.Build{Kind: "nats-server", Version: "v2.10.22", Sync: "always", OwnConfig: true}}}, h
}

func TestTextOfUsersStaysText(t *testing.T) {
	const raw = "::error::a <b>[x](y) **z** \x1b[2J\n::error::b ##[error]c \u202e\ufeff\x00"
	p, h := run()
	p.Evidence.Scenario, p.Evidence.Doc, p.Evidence.Env.OS = raw, raw, raw
	h.Events = append(h.Events, history.Event{Kind: "phase", Name: raw})
	r, err := New(p, h)
	if err != nil {
		t.Fatal(err)
	}
	r.Failed = []reports.ClaimResult{{Claim: reports.Claim{Text: raw},
		Result: check.Result{Reason: raw, Witnesses: []check.Witness{{Text: raw}}}}}
	dir := filepath.Join(t.TempDir(), "out")
	if err := r.Write(dir); err != nil {
		t.Fatal(err)
	}
	readme, err := os.ReadFile(filepath.Join(dir, "README.md"))
	if n := strings.Count(string(readme), `a &lt;b&gt;\[x\](y) \*\*z\*\*`); err != nil || n != 7 {
		t.Errorf("%d of 7 texts are escaped (%v):\n%s", n, err, readme)
	}
	for _, active := range []string{"\x1b", "\n::", "##[", "\u202e"} {
		if strings.Contains(string(readme), active) {
			t.Errorf("the README has %q", active)
		}
	}
}

// TestHostileBundle: nothing of a bundle may become code.
func TestHostileBundle(t *testing.T) {
	p, h := run()
	h.Events = append(h.Events, history.Event{Kind: "phase", Name: "x\nos.Exit(1)"},
		history.Event{Kind: "phase", Name: "heal x;os.Exit(1)"}, history.Event{Kind: "phase", Name: "start x\"); os.Exit(1)"})
	r, err := New(p, h)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(r.Code) {
		if strings.Contains(line, "os.Exit") && !strings.HasPrefix(line, "// ") && !strings.HasPrefix(line, `c.start("x\"`) {
			t.Errorf("code: %s", line)
		}
	}
	h.Health = append(h.Health, history.Health{Node: "../n4"})
	if _, err := New(p, h); err == nil {
		t.Error("a node's name may leave the folder")
	}
}

// typed is the record of a run whose steps are data. Each fault and action takes effect on n2.
func typed(steps ...string) (reports.Proof, *history.History) {
	p, _ := run()
	p.Evidence.Build.OwnConfig = false
	h := &history.History{Events: []history.Event{{Data: map[string]any{
		"topology": `{"clusters":[{"nodes":[{"id":"n1","tags":["ssd"]},{"id":"n2"},{"id":"n3","spare":true}]}]}`}}}}
	for i, step := range steps {
		at := int64(i) * int64(time.Second)
		phase := history.Event{At: at, Kind: "phase", Name: step, Data: map[string]any{"step": step}}
		spec, _ := engine.RecordedStep(phase)
		change := history.Change{Kind: history.ChangeEdited, Stream: "S", Consumer: spec.Target.Consumer,
			Before: `{"a":1,"b":2,"c":3}`, After: `{"a":1,"b":"x.>"}`}
		h.Events = append(h.Events, phase, change.Event(), history.Event{At: at, Kind: "fault",
			Stage: history.StageInForce, Name: spec.Label + " " + spec.Verb, Nodes: []string{"n2"}})
	}
	return p, h
}

func TestTypedSteps(t *testing.T) {
	r, err := New(typed(
		`{"verb":"start-clients","args":{"objects":[{"name":"S/c","config":{"max_age":31536000000000001}}]}}`,
		`{"verb":"stop","label":"func","target":{"role":"follower","stream":"S","consumer":"c"}}`,
		`{"verb":"peer-remove","label":"b","of":"func"}`,
		`{"verb":"choose","label":"idle","target":{"role":"leader"}}`,
		`{"verb":"lame-duck","label":"d","target":{"role":"each"}}`,
		`{"verb":"lame-duck","label":"d-n1","target":{"nodes":["n1"]},"at":"2s"}`,
		`{"verb":"heal","of":"d-n1"}`,
		`{"verb":"edit-consumer","label":"e","target":{"stream":"S","consumer":"c"}}`,
		`{"verb":"upgrade","label":"f","args":{"to":"/home/my/build"}}`,
	))
	if err != nil {
		t.Fatal(err)
	}
	if want := `c.nodes = c.others("n3") // it joins later
c.declare("S/c", ~{"max_age":31536000000000001}~)
node_2 := c.follower("S/c")
c.terminate(node_2)
c.removePeer("", node_2)
idle := c.leader("")
time.Sleep(1000 * time.Millisecond) // until 2s
c.lameDuck("n1")
c.start("n1")
c.update("S/c", ~{"b":"x.>","c":null}~)
// by hand: upgrade (here n2)
_ = idle`; strings.ReplaceAll(r.Code, "`", "~") != want {
		t.Errorf("code:\n%s", r.Code)
	}
}

func TestDamage(t *testing.T) {
	const stopped = "n2: not running (exit code 0); n2: jetstream/"
	for _, tc := range []struct{ verb, args, detail, want string }{
		{"damage", `{"graceful":true}`, "MY APP/streams/S/msgs/2.blk at 7: 2a73, before 0a73; 90 bytes, before 90 (x)",
			`c.halt("n2", c.terminate) c.flipBit("n2", "jetstream/*/streams/S/msgs/2.blk", 7, 0x20)`},
		{"damage", `{}`, "SYS/_js_/S-R3F-aB1/snapshots/snap.1.9 at 7: nothing, before 0a0b; 7 bytes, before 90 (x)",
			`c.truncate("n2", "jetstream/*/_js_/S-R3F-*/snapshots/snap.*", 7)`},
		{"damage", `{}`, "A/streams/S/msgs/2.blk is gone (x)", "// by hand: damage (here n2)"},
		{"torn-write", `{}`, "SYS/_js_/_meta_/msgs/1.blk at 90: 00, before nothing; 99 bytes, before 90 (x)",
			"// by hand: torn-write (here n2)"},
	} {
		p, h := typed(fmt.Sprintf(`{"verb":%q,"label":"a","args":%s}`, tc.verb, tc.args))
		h.Events[len(h.Events)-1].Detail = stopped + tc.detail
		if r, err := New(p, h); err != nil {
			t.Error(err)
		} else if !strings.HasSuffix(oneLine(r.Code), tc.want) {
			t.Errorf("%s:\n%s", tc.detail, r.Code)
		}
	}
}
