package export

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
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
	"count the messages: corrected", "wait for 40 more writes to ORDERS",
}

// TestStepsOfPublishedBugs notices steps that have got another name.
func TestStepsOfPublishedBugs(t *testing.T) {
	for _, b := range regress.PublishedBugs() {
		r, err := engine.Planned(b.Scenario, cluster.NATSServer, 1, false)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range r.Steps {
			known := slices.ContainsFunc(phrases(), func(p phrase) bool { return p.step.MatchString(s.Name) })
			if known == slices.Contains(byHand, s.Name) {
				t.Errorf("%s: the step %q has a translation: %v", b.ID, s.Name, known)
			}
		}
	}
}

// run is the record of a run on three nodes.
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

const want = `c.form()
c.publish("ORDERS", "orders.>", 3, 1, 11, 256) // replicas, clients, messages a second each, bytes
// by hand: clients: pull consumer of ORDERS
c.publish("ORDERS", "orders.>", 3, 1, 11, 256) // replicas, clients, messages a second each, bytes
time.Sleep(3250 * time.Millisecond) // under load
stopped := c.follower("ORDERS")
c.kill(stopped)
c.flipBit(stopped, "jetstream/*/streams/ORDERS/msgs/1.blk", 2796202)
c.start(stopped)
// by hand: isolate on a random node (here n3)
c.kill(c.nodes...)
c.start("n2")
time.Sleep(1500 * time.Millisecond) // between two starts
c.start("n1")
c.healthy()
c.lead("ORDERS", stopped)`

// TestReproduction also compiles the files, with this module's version of the client.
func TestReproduction(t *testing.T) {
	r, err := New(run())
	if err != nil {
		t.Fatal(err)
	}
	if r.Code != want {
		t.Errorf("code:\n%s", r.Code)
	}
	if len(r.Missing) != 3 || !strings.Contains(r.Missing[0], "your configuration") {
		t.Errorf("missing: %q", r.Missing)
	}
	if err := os.MkdirAll("testdata", 0o755); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join("testdata", "reproduction")
	t.Cleanup(func() {
		if err := os.RemoveAll("testdata"); err != nil {
			t.Error(err)
		}
	})
	if err := r.Write(dir); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"README.md": "pull consumer", "n3.conf": "sync_interval: always",
		"reproduce_test.go": "// a node is damaged\n"} {
		if b, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !strings.Contains(string(b), text) {
			t.Errorf("%s: %s (%v)", name, b, err)
		}
	}
	if err := os.Remove(filepath.Join(dir, "go.mod")); err != nil {
		t.Fatal(err)
	}
	vet := exec.Command("go", "vet", "./"+dir)
	// built like the programs of other tests, so that its packages are compiled already
	vet.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath")
	if out, err := vet.CombinedOutput(); err != nil {
		t.Errorf("vet: %v\n%s", err, out)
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
