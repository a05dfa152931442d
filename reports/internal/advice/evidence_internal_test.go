package advice

import (
	"encoding/json"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// A trial is a failed run of the stream S on three nodes, to which parts add evidence.
type trial struct {
	Failure

	stream    jetstream.StreamConfig
	consumers []jetstream.ConsumerConfig
	bytes     uint64
}

// A part is one piece of evidence.
type part func(*trial)

// bugsNamed returns what the advice says of bugs, if a release fails with a code and this evidence.
func bugsNamed(t *testing.T, release, code string, parts ...part) string {
	t.Helper()
	x := trial{Failure: failure(release, code, "", "", ""), stream: jetstream.StreamConfig{Replicas: 3}}
	for _, add := range parts {
		add(&x)
	}
	m := history.Metadata{Target: "S", Config: encoded(t, x.stream), Bytes: x.bytes}
	for _, c := range x.consumers {
		m.Consumers = append(m.Consumers, history.ConsumerState{Config: encoded(t, c)})
	}
	x.record(history.MetadataEvent("last", m))
	return x.likelyBugs(x.streams())
}

func encoded[Config jetstream.StreamConfig | jetstream.ConsumerConfig](t *testing.T, c Config) string {
	t.Helper()
	text, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (x *trial) record(events ...history.Event) {
	x.History.Events = append(x.History.Events, events...)
}

// The settings.

func oneReplica(x *trial)    { x.stream.Replicas = 1 }
func workQueue(x *trial)     { x.stream.Retention = jetstream.WorkQueuePolicy }
func interest(x *trial)      { x.stream.Retention = jetstream.InterestPolicy }
func schedules(x *trial)     { x.stream.AllowMsgSchedules = true }
func firstSequence(x *trial) { x.stream.FirstSeq = 9 }
func maxAge(x *trial)        { x.stream.MaxAge = 9 }
func periodicSync(x *trial)  { x.Sync = "2m" }

func mirror(m jetstream.StreamSource) part { return func(x *trial) { x.stream.Mirror = &m } }

func source(s jetstream.StreamSource) part {
	return func(x *trial) { x.stream.Sources = append(x.stream.Sources, &s) }
}

func consumer(c jetstream.ConsumerConfig) part {
	return func(x *trial) { x.consumers = append(x.consumers, c) }
}

func leafNode(x *trial)             { x.topology(`{"clusters":[{},{"leaf_of":"a"}]}`) }
func leafBehindGateway(x *trial)    { x.topology(`{"clusters":[{},{},{"leaf_of":"a"}]}`) }
func (x *trial) topology(of string) { x.record(history.Event{Data: map[string]any{"topology": of}}) }

// What clients did.

func compareAndSet(x *trial) {
	x.History.Ops = append(x.History.Ops, history.Op{Kind: history.Update, Target: "S"})
}

func refusedLastID(x *trial) {
	x.History.Ops = append(x.History.Ops, history.Op{Target: "S", Outcome: history.Failed, Err: wrongLastID})
}

func scaleUp(x *trial) {
	x.record(history.Change{Stream: "S", Before: `{"num_replicas":1}`, After: `{"num_replicas":3}`}.Event())
}

func editConsumer(x *trial) {
	x.record(history.Change{Stream: "S", Consumer: "c", Before: "{}", After: "{}"}.Event())
}

func createAgain(stream string) part {
	return func(x *trial) { x.record(history.Change{Stream: stream, Kind: history.ChangeCreated}.Event()) }
}

// What happened to the nodes, and how the stream ended.

func fault(kind string, nodes ...string) part {
	return func(x *trial) { x.record(faultEvents(kind, nodes)...) }
}

// killAndStartAll records the steps kill-all and start, which are no faults.
func killAndStartAll(x *trial) {
	x.History.Ops = append(x.History.Ops, history.Op{Invoke: 1e9})
	for _, name := range []string{semantics.NodeKilled, semantics.NodeStarted} {
		for _, node := range []string{"n1", "n2", "n3"} {
			x.record(history.Event{At: 5e9, Kind: "node", Name: name, Nodes: []string{node}})
		}
	}
}

func flipBit(owner string) part  { return damaged(owner, 100, 100) }
func truncate(owner string) part { return damaged(owner, 100, 50) }

func damaged(owner string, sizeBefore, size float64) part {
	return func(x *trial) {
		probe := map[string]any{"n1." + owner: 1.0, "n1.size_before": sizeBefore, "n1.size": size}
		x.record(history.Event{At: 5e9, Kind: "fault", Name: "x damage[n1]", Nodes: []string{"n1"},
			Stage: history.StageInForce, Data: probe})
	}
}

func replicaBehind(x *trial) {
	x.History.Replicas = []history.Replica{{Node: "n1", Target: "A/S", Last: 5}, {Node: "n2", Target: "A/S", Last: 9}}
}

func stopsAfterOneWindow(x *trial) { x.bytes = flowWindow }
