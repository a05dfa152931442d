package engine

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// consumerInJsz is the consumer C with two replicas, as a node's monitoring has it.
const consumerInJsz = `{"account_details":[{"id":"A","stream_detail":[{"name":"S","consumer_detail":[{"name":"C",
	"config":{"durable_name":"C"}, "cluster":{"replicas":[{"name":"other"}]},
	"delivered":{"stream_seq":3,"consumer_seq":6}, "ack_floor":{"stream_seq":1,"consumer_seq":4},
	"num_ack_pending":2, "num_redelivered":1}]}]}]}`

// The package observe writes a consumer's state as a sentence, and the model reads it.
func TestTheModelReadsObservedConsumers(t *testing.T) {
	const config, pause, description = `"config":{`, `"pause_until":"2030-01-01T02:00:00.5+02:00",`, `"description":"d",`
	for _, c := range []struct {
		onN1, onN2 string // where the nodes' answers differ
		disagreeOn string // "" if they agree
	}{
		{config, config, ""},
		{config, config + pause, "configuration"},
		{config, config + description, "configuration"},
		{config, config + pause + description, "configuration"},
		{`"stream_seq":3`, `"stream_seq":2`, "last delivery"},
		{`"stream_seq":3`, `"stream_seq":9`, ""}, // no message follows 3
		{`"consumer_seq":6`, `"consumer_seq":7`, "last delivery"},
		{`"stream_seq":1`, `"stream_seq":2`, "ack floor"},
		{`"consumer_seq":4`, `"consumer_seq":1`, ""}, // replicas number redeliveries differently
		{`"num_ack_pending":2`, `"num_ack_pending":1`, "unacknowledged messages"},
		{`"num_redelivered":1`, `"num_redelivered":0`, "redelivered messages"},
	} {
		res := judgeObserved(t, cluster.Topology{}, consumerInJsz, strings.Replace(consumerInJsz, c.onN1, c.onN2, 1))
		verdict, reason := check.Pass, ""
		if c.disagreeOn != "" {
			verdict, reason = check.Fail, "disagree on the "+c.disagreeOn
		}
		if res.Verdict != verdict || !strings.Contains(res.Reason, reason) {
			t.Errorf("n2 has %s: got %v %q, want %v %q", c.onN2, res.Verdict, res.Reason, verdict, reason)
		}
		if strings.Contains(res.Reason, "Not checked") {
			t.Errorf("n2 has %s: the model left something out: %s", c.onN2, res.Reason)
		}
	}
}

func TestTheModelNamesReplicasInALeafAsNotExamined(t *testing.T) {
	leaf := cluster.Site{Name: "edge", Nodes: cluster.Numbered(1, 2), LeafOf: "hub", Domain: "edge"}
	res := judgeObserved(t, cluster.Topology{Clusters: []cluster.Site{leaf}}, consumerInJsz, consumerInJsz)
	if !strings.Contains(res.Reason, "Not checked: The replicas in the JetStream domain of a leaf.") {
		t.Errorf("got %v: %s", res.Verdict, res.Reason)
	}
}

// judgeObserved records the consumers of nodes that give these answers to /jsz, and lets the model judge them.
func judgeObserved(t *testing.T, topology cluster.Topology, answers ...string) check.Result {
	t.Helper()
	c := monitoredCluster{topology: topology}
	for i, answer := range answers {
		monitor := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, answer) // a lost answer shows as a missing replica
		}))
		t.Cleanup(monitor.Close)
		c.nodes = append(c.nodes, numberedNode{monitoredNode{url: monitor.URL}, i + 1})
	}
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ask once, and do not wait for the nodes to agree
	(&Run{Cluster: c, Rec: rec}).recordConsumers(ctx)

	h, end := consumerOfThreeMessages()
	rec.Last(func(recorded *history.History) {
		for _, r := range recorded.Replicas {
			r.At = end
			h.Replicas = append(h.Replicas, r)
		}
	})
	if err := rec.Close(); err != nil {
		t.Fatal(err)
	}
	return check.Judge(check.JetStream{}, h)
}

// consumerOfThreeMessages creates S and C, publishes, and begins the audit. It also returns a time after that.
func consumerOfThreeMessages() (h *history.History, end int64) {
	const step = int64(time.Minute)
	const stream = `{"name":"S","subjects":["s"]}`
	const consumer = `{"durable_name":"C","deliver_policy":"all","ack_policy":"explicit"}`
	h = &history.History{}
	now := step
	request := func(subject, data, answer string) {
		h.Ops = append(h.Ops, history.Op{ID: int64(len(h.Ops) + 1), Client: "c", Kind: history.Sent, Key: subject,
			Invoke: now, Complete: now + 1, Outcome: history.OK,
			Wire: &history.Wire{Message: history.Message{Data: data}, Answers: []history.Message{{At: now + 1, Data: answer}}}})
		now += step
	}
	request("$JS.API.STREAM.CREATE.S", stream, `{"config":`+stream+`}`)
	request("$JS.API.CONSUMER.CREATE.S.C", `{"action":"create","config":`+consumer+`}`, `{}`)
	for i, payload := range []string{"a", "b", "c"} {
		request("s", payload, fmt.Sprintf(`{"stream":"S","seq":%d}`, i+1))
	}
	h.Events = []history.Event{{At: now, Kind: "mark", Name: "audit"}}
	return h, now + step
}

// monitoredCluster has nodes that only answer requests to their monitoring.
type monitoredCluster struct {
	cluster.Cluster
	topology cluster.Topology
	nodes    []cluster.Node
}

func (c monitoredCluster) Spec() cluster.Spec    { return cluster.Spec{Topology: c.topology} }
func (c monitoredCluster) Nodes() []cluster.Node { return c.nodes }

type numberedNode struct {
	monitoredNode
	number int
}

func (n numberedNode) ID() cluster.NodeID { return cluster.NodeID(fmt.Sprint("n", n.number)) }
