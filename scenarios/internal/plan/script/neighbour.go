package script

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// sideBySide neighbours share the faults of one run. A restart costs far more than a few more streams.
const sideBySide = 16

// What a neighbour may add to a configuration. The limits suit the few messages of a script.
var (
	streamSettings = []string{
		`{"max_msgs":3}`, `{"max_bytes":200}`, `{"max_msgs_per_subject":1}`, `{"max_age":8000000000}`,
		`{"discard":"new","max_msgs":3}`, `{"consumer_limits":{"max_ack_pending":100,"inactive_threshold":3600000000000}}`,
		`{"max_consumers":1}`, `{"compression":"s2"}`, `{"allow_direct":true}`, `{"num_replicas":1}`, `{"num_replicas":2}`,
		`{"allow_msg_ttl":true,"allow_rollup_hdrs":true,"subject_delete_marker_ttl":5000000000}`, `{"storage":"memory"}`,
	}
	consumerSettings = []string{
		`{"ack_policy":"all"}`, `{"max_deliver":2}`, `{"max_ack_pending":1}`, `{"mem_storage":true}`, `{"num_replicas":1}`,
		`{"headers_only":true}`, `{"backoff":[1000000000,2000000000],"max_deliver":5}`,
	}
	retentions = []string{`{"retention":"workqueue"}`, `{"retention":"interest"}`, `{"retention":"limits"}`}
)

// Neighbours returns a script that plays several copies of s, each with a few things changed. The copies have the
// same faults, on these nodes. Each subject of s must begin with the name of its stream.
func (s Script) Neighbours(rng *rand.Rand, nodes []cluster.NodeID) Script {
	shared := &neighbour{rng: rng, nodes: nodes}
	// After a change, other answers may be right, and a healing too.
	shared.Steps = each(s.Unanswered().Steps, func(step *Step) {
		step.Want = ""
		if step.Fault.Target.Stream != "" { // or each copy would need a fault of its own
			step.Fault.Target = shared.oneNode()
		}
	})
	shared.Steps = slices.DeleteFunc(shared.Steps, func(step Step) bool { return step.Do == Intact })
	shared.change(rng.IntN(3), shared.nodeAway, shared.restart)
	var copies []Script
	for i := range sideBySide {
		n := &neighbour{Script: Script{Steps: slices.Clone(shared.Steps)}, rng: rng}
		n.change(1+rng.IntN(3), n.setting, n.edit, n.retention, n.consumer, n.copy, n.leader, n.publish)
		n.handOver()
		n.Steps = each(n.Steps, func(step *Step) { step.Stream = step.streamName() })
		copies = append(copies, n.Prefixed(string(rune('A'+i))))
	}
	return Together(copies...)
}

// A neighbour is a script that is being changed.
type neighbour struct {
	Script

	rng   *rand.Rand
	nodes []cluster.NodeID
}

func (n *neighbour) change(times int, ways ...func()) {
	for range times {
		oneOf(n.rng, ways...)()
	}
}

// nodeAway lets a node miss some steps.
func (n *neighbour) nodeAway() {
	from := n.after(0)
	rest := Script{Steps: n.Steps[from:]}
	if slices.ContainsFunc(n.Steps[:from], func(s Step) bool { return s.Do == Fault && rest.Lasts(s.Fault.Label) }) {
		return // without a quorum, each request would wait for its timeout
	}
	until := n.after(from - 1)
	if next := slices.IndexFunc(n.Steps[from:until], func(s Step) bool { return s.Do == Fault }); next >= 0 {
		until = from + next
	}
	away := n.fault(oneOf(n.rng, "stop", "kill", "pause", "isolate"), n.oneNode())
	n.insert(until, n.pause(), Step{Do: Heal, Fault: engine.StepSpec{Label: away.Fault.Label}}, Step{Do: Converge})
	n.insert(from, away, wait(2*time.Second)) // for the elections
}

// restart adds one, or replaces one of the script.
func (n *neighbour) restart() {
	step := n.fault(oneOf(n.rng, "stop", "kill", "power-failure"),
		oneOf(n.rng, n.oneNode(), faults.Target{Role: faults.RoleAll}))
	old := slices.IndexFunc(n.Steps, func(s Step) bool { return s.Do == Fault && !n.Lasts(s.Fault.Label) })
	if old >= 0 && n.rng.IntN(2) == 0 {
		step.Fault.Label = n.Steps[old].Fault.Label
		n.Steps[old] = step
		return
	}
	n.insert(n.after(0), n.pause(), step)
}

// setting gives a stream one more, from its creation on.
func (n *neighbour) setting() {
	name, _ := n.stream()
	set(n.Steps, name, "", oneOf(n.rng, streamSettings...))
}

// edit adds a setting to a stream that exists, or takes one away.
func (n *neighbour) edit() {
	name, created := n.stream()
	at, config := n.after(created), ""
	for _, s := range n.Steps[:at] {
		if s.configures(name, "") {
			config = s.Data
		}
	}
	n.insert(at, request(UpdateStream, name, config))
	set(oneOf(n.rng, n.Steps[:at], n.Steps[at:]), name, "", oneOf(n.rng, streamSettings...))
}

func (n *neighbour) retention() {
	name, created := n.stream()
	set(n.Steps, name, "", oneOf(n.rng, retentions...))
	n.consumerOf(name, created)
}

// consumer gives one another setting, or lets it take some messages and acknowledge one.
func (n *neighbour) consumer() {
	stream, created := n.stream()
	name, created := n.consumerOf(stream, created)
	if n.rng.IntN(2) == 0 {
		set(n.Steps, stream, name, oneOf(n.rng, consumerSettings...))
		return
	}
	n.insert(n.after(created), pull(stream+"."+name),
		Step{Do: Request, Subject: "$JS.ACK." + stream + "." + name, Data: "+ACK", Seq: 1 + n.rng.Uint64N(batch)})
}

// copy adds a stream that mirrors or sources another.
func (n *neighbour) copy() {
	origin, name := n.Streams()[0], n.fresh("M") // the model does not know copies of copies
	from := fmt.Sprintf(oneOf(n.rng, `"mirror":{"name":%q}`, `"sources":[{"name":%q}]`), origin)
	n.insert(n.after(n.creation(origin)), request(CreateStream, name,
		fmt.Sprintf(`{"name":%q,"storage":"file","num_replicas":3,%s}`, name, from)))
}

// leader makes that of a stream or consumer step down.
func (n *neighbour) leader() {
	name, created := n.stream()
	step := request("STREAM.LEADER.STEPDOWN", name, "")
	if n.rng.IntN(2) == 0 {
		var consumer string
		consumer, created = n.consumerOf(name, created)
		step = request("CONSUMER.LEADER.STEPDOWN", name+"."+consumer, "")
	}
	n.insert(n.after(created), step, wait(time.Second))
}

func (n *neighbour) publish() {
	name := n.Streams()[0] // a copy has no subjects
	at := n.after(n.creation(name))
	for range 1 + n.rng.IntN(3) {
		n.insert(at, Step{Do: Request, Subject: name + oneOf(n.rng, ".a", ".b"), Data: n.fresh("more-")})
	}
}

// handOver lets each node that returns lead a consumer, and deliver before a comparison can heal its replica.
func (n *neighbour) handOver() {
	var steps []Step
	away, consumer := map[string][]cluster.NodeID{}, ""
	for _, s := range n.Steps {
		steps = append(steps, s)
		switch call, nodes := s.Call(), away[s.Fault.Label]; {
		case call.API == CreateConsumer:
			consumer = call.Stream + "." + call.Consumer
		case s.Do == Fault:
			away[s.Fault.Label] = s.Fault.Target.Nodes
		case s.Do == Heal && consumer != "" && len(nodes) > 0:
			lead := request("CONSUMER.LEADER.STEPDOWN", consumer, fmt.Sprintf(`{"placement":{"preferred":%q}}`, nodes[0]))
			take := pull(consumer)
			lead.Async, take.Async = true, true
			steps = append(steps, wait(time.Second), lead, wait(time.Second/2), take, wait(time.Second/2))
		}
	}
	n.Steps = steps
}

// stream draws one, and returns the step that creates it.
func (n *neighbour) stream() (name string, created int) {
	name = oneOf(n.rng, n.Streams()...)
	return name, n.creation(name)
}

// consumerOf returns the first consumer of a stream, and the step that creates it. It adds one if there is none.
func (n *neighbour) consumerOf(stream string, streamCreated int) (name string, created int) {
	for i, s := range n.Steps {
		if call := s.Call(); call.API == CreateConsumer && call.Stream == stream {
			return call.Consumer, i
		}
	}
	name = n.fresh("C")
	n.insert(streamCreated+1, request(CreateConsumer, stream+"."+name, fmt.Sprintf(`{"stream_name":%q,"config":{`+
		`"durable_name":%q,"description":%[2]q,"ack_policy":"explicit","deliver_policy":"all","ack_wait":1000000000}}`,
		stream, name)))
	return name, streamCreated + 1
}

func (n *neighbour) creation(stream string) int {
	return slices.IndexFunc(n.Steps, func(s Step) bool { return s.configures(stream, "") })
}

// after draws a place behind a step.
func (n *neighbour) after(step int) int { return step + 1 + n.rng.IntN(len(n.Steps)-step) }

func (n *neighbour) insert(at int, steps ...Step) { n.Steps = slices.Insert(n.Steps, at, steps...) }

// fresh returns a name for the next step that is inserted.
func (n *neighbour) fresh(prefix string) string { return fmt.Sprint(prefix, len(n.Steps)) }

func (n *neighbour) fault(verb string, on faults.Target) Step {
	return Step{Do: Fault, Fault: engine.StepSpec{Verb: verb, Label: n.fresh("near-"), Target: on}}
}

func (n *neighbour) oneNode() faults.Target {
	return faults.Target{Nodes: []cluster.NodeID{oneOf(n.rng, n.nodes...)}}
}

// pause is at times long enough for an expiry, and rarely for the server's periodic syncs and snapshots.
func (n *neighbour) pause() Step {
	return wait(time.Second * oneOf[time.Duration](n.rng, 0, 0, 0, 1, 1, 10, 10, 10, 10, 150))
}

// set changes each configuration of a stream, or of its consumer if that is not "".
func set(steps []Step, stream, consumer, settings string) {
	for i, s := range steps {
		if s.configures(stream, consumer) {
			steps[i] = s.withConfig(func(o object) object { maps.Copy(o, parse(settings)); return o })
		}
	}
}

func (s Step) configures(stream, consumer string) bool {
	return s.config() != nil && s.Call().Stream == stream && s.Call().Consumer == consumer
}

func (s Step) streamName() string {
	first, _, _ := strings.Cut(s.Subject, ".")
	return cmp.Or(s.Stream, s.Call().Stream, first)
}

func request(api, of, body string) Step {
	return Step{Do: Request, Subject: "$JS.API." + api + "." + of, Data: body}
}

// batch is how many messages a pull asks for.
const batch = 3

func pull(consumer string) Step {
	return request("CONSUMER.MSG.NEXT", consumer, fmt.Sprintf(`{"batch":%d,"expires":100000000}`, batch))
}

func wait(d time.Duration) Step { return Step{Do: Wait, For: faults.Duration(d)} }

func oneOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }
