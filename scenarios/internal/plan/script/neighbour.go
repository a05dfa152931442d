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

// This file mutates a script. A neighbour is a copy of a script with a few random changes, such as another stream
// setting, an added mirror or a leader stepdown. The explorer, which searches for failures in simulated runs, runs
// neighbours of known scripts to find related bugs.

// neighboursPerRun is the number of neighbours that share one cluster and its faults. A restart costs far more than a
// few extra streams.
const neighboursPerRun = 16

// Settings that a mutation may add to a configuration. The limits are low, because a script has few messages.
// Durations are in nanoseconds, as in the JetStream API.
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

// Mutations returns a script that runs several randomly mutated copies of s in parallel. The copies use separate
// streams but share their faults, whose victims are picked from nodes. Each subject in s must begin with the name of
// its stream.
func (s Script) Mutations(rng *rand.Rand, nodes []cluster.NodeID) Script {
	shared := &neighbour{rng: rng, nodes: nodes}
	// Drop what the script expects, because it may not hold after a mutation: the recorded answers, the wanted answers
	// (Want), and the Intact steps, which check that no replica had to be resynced.
	shared.Steps = mapSteps(s.Unanswered().Steps, func(step *Step) {
		step.Want = ""
		if step.Fault.Target.Stream != "" { // a fault that targets a stream cannot be shared by the copies
			step.Fault.Target = shared.randomNode()
		}
	})
	shared.Steps = slices.DeleteFunc(shared.Steps, func(step Step) bool { return step.Do == Intact })
	shared.mutate(rng.IntN(3), shared.addOutage, shared.addRestart)
	var copies []Script
	for i := range neighboursPerRun {
		n := &neighbour{Script: Script{Steps: slices.Clone(shared.Steps)}, rng: rng}
		n.mutate(1+rng.IntN(3), n.addStreamSetting, n.addStreamUpdate, n.changeRetention, n.changeConsumer,
			n.addMirrorOrSource, n.addStepdown, n.addPublishes)
		n.leadAfterHeal()
		// Name each step's stream explicitly before the streams are renamed.
		n.Steps = mapSteps(n.Steps, func(step *Step) { step.Stream = step.streamName() })
		copies = append(copies, n.Prefixed(string(rune('A'+i)))) // stream S becomes AS, BS and so on
	}
	return Merge(copies...)
}

// A neighbour is a script that is being mutated.
type neighbour struct {
	Script

	rng   *rand.Rand
	nodes []cluster.NodeID
}

// mutate applies a randomly picked mutation, the given number of times.
func (n *neighbour) mutate(times int, mutations ...func()) {
	for range times {
		oneOf(n.rng, mutations...)()
	}
}

// addOutage makes one node unavailable for a random range of steps. It does nothing if another fault is active at the
// start of the range.
func (n *neighbour) addOutage() {
	from := n.randomIndexAfter(0)
	rest := Script{Steps: n.Steps[from:]}
	// A fault is still active if its Heal step is in the rest of the script.
	if slices.ContainsFunc(n.Steps[:from], func(s Step) bool { return s.Do == Fault && rest.HasHealStep(s.Fault.Label) }) {
		return // a second fault could cost the quorum, and every request would time out
	}
	until := n.randomIndexAfter(from - 1)
	// For the same reason, end the outage before the next fault.
	if next := slices.IndexFunc(n.Steps[from:until], func(s Step) bool { return s.Do == Fault }); next >= 0 {
		until = from + next
	}
	outage := n.fault(oneOf(n.rng, "stop", "kill", "pause", "isolate"), n.randomNode())
	// Insert at the later index first, so that from stays valid.
	n.insert(until, n.randomWait(), Step{Do: Heal, Fault: engine.StepSpec{Label: outage.Fault.Label}}, Step{Do: Converge})
	n.insert(from, outage, wait(2*time.Second)) // leave time for elections
}

// addRestart inserts a restart, or replaces an existing one with it. A restart is a fault without a Heal step: such a
// fault ends at once, so the node starts again.
func (n *neighbour) addRestart() {
	step := n.fault(oneOf(n.rng, "stop", "kill", "power-failure"),
		oneOf(n.rng, n.randomNode(), faults.Target{Role: faults.RoleAll}))
	old := slices.IndexFunc(n.Steps, func(s Step) bool { return s.Do == Fault && !n.HasHealStep(s.Fault.Label) })
	if old >= 0 && n.rng.IntN(2) == 0 {
		step.Fault.Label = n.Steps[old].Fault.Label
		n.Steps[old] = step
		return
	}
	n.insert(n.randomIndexAfter(0), n.randomWait(), step)
}

// addStreamSetting adds a setting to a stream, starting at its creation.
func (n *neighbour) addStreamSetting() {
	name, _ := n.randomStream()
	mergeSettings(n.Steps, name, "", oneOf(n.rng, streamSettings...))
}

// addStreamUpdate inserts a stream update that adds or removes a setting. To remove a setting, it adds the setting to
// the configurations before the update.
func (n *neighbour) addStreamUpdate() {
	name, created := n.randomStream()
	at := n.randomIndexAfter(created)
	config := ""
	for _, s := range n.Steps[:at] {
		if s.configures(name, "") {
			config = s.Data
		}
	}
	n.insert(at, apiRequest(UpdateStream, name, config))
	// A setting that only the earlier steps have is removed by the update. Otherwise the update adds it.
	beforeUpdate, fromUpdateOn := n.Steps[:at], n.Steps[at:]
	mergeSettings(oneOf(n.rng, beforeUpdate, fromUpdateOn), name, "", oneOf(n.rng, streamSettings...))
}

// changeRetention sets a stream's retention policy, and makes sure that the stream has a consumer.
func (n *neighbour) changeRetention() {
	name, created := n.randomStream()
	mergeSettings(n.Steps, name, "", oneOf(n.rng, retentions...))
	n.ensureConsumer(name, created)
}

// changeConsumer either adds a setting to a consumer, or inserts a fetch and an ack.
func (n *neighbour) changeConsumer() {
	stream, created := n.randomStream()
	name, created := n.ensureConsumer(stream, created)
	if n.rng.IntN(2) == 0 {
		mergeSettings(n.Steps, stream, name, oneOf(n.rng, consumerSettings...))
		return
	}
	n.insert(n.randomIndexAfter(created), pull(stream+"."+name),
		Step{Do: Request, Subject: "$JS.ACK." + stream + "." + name, Data: "+ACK", Seq: 1 + n.rng.Uint64N(pullBatch)})
}

// addMirrorOrSource adds a stream that mirrors or sources the script's first stream.
func (n *neighbour) addMirrorOrSource() {
	origin := n.Streams()[0] // always the first stream, because the checkers cannot follow chains of mirrors and sources
	name := n.uniqueName("M")
	from := fmt.Sprintf(oneOf(n.rng, `"mirror":{"name":%q}`, `"sources":[{"name":%q}]`), origin)
	n.insert(n.randomIndexAfter(n.creationIndex(origin)), apiRequest(CreateStream, name,
		fmt.Sprintf(`{"name":%q,"storage":"file","num_replicas":3,%s}`, name, from)))
}

// addStepdown makes a stream leader or a consumer leader step down.
func (n *neighbour) addStepdown() {
	name, created := n.randomStream()
	step := apiRequest("STREAM.LEADER.STEPDOWN", name, "")
	if n.rng.IntN(2) == 0 {
		var consumer string
		consumer, created = n.ensureConsumer(name, created)
		step = apiRequest("CONSUMER.LEADER.STEPDOWN", name+"."+consumer, "")
	}
	n.insert(n.randomIndexAfter(created), step, wait(time.Second))
}

// addPublishes inserts one to three publishes.
func (n *neighbour) addPublishes() {
	name := n.Streams()[0] // an added mirror or sourcing stream has no subjects
	at := n.randomIndexAfter(n.creationIndex(name))
	for range 1 + n.rng.IntN(3) {
		n.insert(at, Step{Do: Request, Subject: name + oneOf(n.rng, ".a", ".b"), Data: n.uniqueName("more-")})
	}
}

// leadAfterHeal asks each node that returns from a fault to become the leader of the latest consumer, and then fetches
// from the consumer. If the node's replica has diverged, clients thus see that before membershipd has compared the
// replicas and resynced it.
func (n *neighbour) leadAfterHeal() {
	var steps []Step
	victims := map[string][]cluster.NodeID{} // by fault label
	consumer := ""                           // as STREAM.CONSUMER
	for _, s := range n.Steps {
		steps = append(steps, s)
		switch call, healedNodes := s.Call(), victims[s.Fault.Label]; {
		case call.API == CreateConsumer:
			consumer = call.Stream + "." + call.Consumer
		case s.Do == Fault:
			victims[s.Fault.Label] = s.Fault.Target.Nodes
		case s.Do == Heal && consumer != "" && len(healedNodes) > 0:
			steps = append(steps, fetchFrom(healedNodes[0], consumer)...)
		}
	}
	n.Steps = steps
}

// fetchFrom returns steps that ask node to become the consumer's leader, and then fetch from the consumer. They do not
// wait for the answers.
func fetchFrom(node cluster.NodeID, consumer string) []Step {
	stepdown := apiRequest("CONSUMER.LEADER.STEPDOWN", consumer, fmt.Sprintf(`{"placement":{"preferred":%q}}`, node))
	stepdown.Async = true
	fetch := pull(consumer)
	fetch.Async = true
	return []Step{wait(time.Second), stepdown, wait(time.Second / 2), fetch, wait(time.Second / 2)}
}

// randomStream picks a stream, and returns its name and the index of the step that creates it.
func (n *neighbour) randomStream() (name string, created int) {
	name = oneOf(n.rng, n.Streams()...)
	return name, n.creationIndex(name)
}

// ensureConsumer returns the stream's first consumer and the index of the step that creates it. It adds a consumer if
// the stream has none.
func (n *neighbour) ensureConsumer(stream string, streamCreated int) (name string, created int) {
	for i, s := range n.Steps {
		if call := s.Call(); call.API == CreateConsumer && call.Stream == stream {
			return call.Consumer, i
		}
	}
	name = n.uniqueName("C")
	n.insert(streamCreated+1, apiRequest(CreateConsumer, stream+"."+name, fmt.Sprintf(`{"stream_name":%q,"config":{`+
		`"durable_name":%q,"description":%[2]q,"ack_policy":"explicit","deliver_policy":"all","ack_wait":1000000000}}`,
		stream, name)))
	return name, streamCreated + 1
}

// creationIndex returns the index of the first step that configures stream.
func (n *neighbour) creationIndex(stream string) int {
	return slices.IndexFunc(n.Steps, func(s Step) bool { return s.configures(stream, "") })
}

// randomIndexAfter picks an insertion index greater than step.
func (n *neighbour) randomIndexAfter(step int) int { return step + 1 + n.rng.IntN(len(n.Steps)-step) }

func (n *neighbour) insert(at int, steps ...Step) { n.Steps = slices.Insert(n.Steps, at, steps...) }

// uniqueName returns a name for the next inserted step. It is unique because the script only grows.
func (n *neighbour) uniqueName(prefix string) string { return fmt.Sprint(prefix, len(n.Steps)) }

func (n *neighbour) fault(verb string, on faults.Target) Step {
	return Step{Do: Fault, Fault: engine.StepSpec{Verb: verb, Label: n.uniqueName("near-"), Target: on}}
}

func (n *neighbour) randomNode() faults.Target {
	return faults.Target{Nodes: []cluster.NodeID{oneOf(n.rng, n.nodes...)}}
}

// randomWait returns a wait that is sometimes long enough for messages to expire, and occasionally long enough for the
// server's periodic syncs and snapshots. Values are repeated to make them more likely.
func (n *neighbour) randomWait() Step {
	return wait(time.Second * oneOf[time.Duration](n.rng, 0, 0, 0, 1, 1, 10, 10, 10, 10, 150))
}

// mergeSettings merges a JSON object into every configuration that steps send for stream, or for its consumer if
// consumer is not "". It modifies steps in place.
func mergeSettings(steps []Step, stream, consumer, settings string) {
	for i, s := range steps {
		if s.configures(stream, consumer) {
			steps[i] = s.withConfig(func(o jsonObject) jsonObject { maps.Copy(o, parseObject(settings)); return o })
		}
	}
}

func (s Step) configures(stream, consumer string) bool {
	return s.config() != nil && s.Call().Stream == stream && s.Call().Consumer == consumer
}

// streamName returns the step's stream. For a publish it relies on the subject starting with the stream name.
func (s Step) streamName() string {
	first, _, _ := strings.Cut(s.Subject, ".")
	return cmp.Or(s.Stream, s.Call().Stream, first)
}

func apiRequest(api, of, body string) Step {
	return Step{Do: Request, Subject: "$JS.API." + api + "." + of, Data: body}
}

// pullBatch is the number of messages that an inserted pull request asks for.
const pullBatch = 3

func pull(consumer string) Step {
	return apiRequest("CONSUMER.MSG.NEXT", consumer, fmt.Sprintf(`{"batch":%d,"expires":100000000}`, pullBatch))
}

func wait(d time.Duration) Step { return Step{Do: Wait, For: faults.Duration(d)} }

func oneOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }
