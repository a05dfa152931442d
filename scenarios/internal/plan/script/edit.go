package script

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// This file has the basic transformations that shrinking and mutation are built from: editing the configuration in a
// request, and removing steps while keeping the remaining steps consistent.
//
// Removing a publish lowers the stream sequence of every later message. For example, if the publish of sequence 2 is
// removed, an ack of sequence 2 must be removed too, and an ack of sequence 3 must become an ack of sequence 2.
//
// [Step.Call] parses a step's subject into the API call, stream and consumer. Step.Seq is the stream sequence that a
// publish got in the recorded run, or that an ack refers to.

// A jsonObject is a request body or a configuration, with its values left undecoded.
type jsonObject map[string]json.RawMessage

// parseObject returns nil if text is not a JSON object.
func parseObject(text string) (o jsonObject) {
	if json.Unmarshal([]byte(text), &o) != nil {
		return nil
	}
	return o
}

// String encodes the object as JSON, leaving the wildcard ">" unescaped.
func (o jsonObject) String() string {
	b, _ := json.Marshal(o) // cannot fail: the values are valid JSON
	return strings.ReplaceAll(string(b), `\u003e`, ">")
}

// without deletes keys from o, in place, and returns o.
func (o jsonObject) without(keys ...string) jsonObject {
	maps.DeleteFunc(o, func(key string, _ json.RawMessage) bool { return slices.Contains(keys, key) })
	return o
}

// withoutZeros deletes, in place, the values that nats.go sends for options that are not set.
func (o jsonObject) withoutZeros() jsonObject {
	unset := map[string]string{"retention": `"limits"`, "discard": `"old"`, "compression": `"none"`,
		"replay_policy": `"instant"`}
	maps.DeleteFunc(o, func(key string, value json.RawMessage) bool {
		return slices.Contains([]string{"0", "false", `""`, "{}", "null", unset[key]}, string(value))
	})
	return o
}

// config returns a copy of the stream or consumer configuration that the step sends, or nil if it sends none.
func (s Step) config() jsonObject {
	switch s.Call().API {
	case CreateStream, UpdateStream:
		return parseObject(s.Data)
	case CreateConsumer:
		return parseObject(string(parseObject(s.Data)["config"]))
	}
	return nil
}

// WithoutDefaults returns the step with unset options removed from its configuration.
func (s Step) WithoutDefaults() Step { return s.withConfig(jsonObject.withoutZeros) }

// withConfig returns the step with change applied to its configuration, if it has one.
func (s Step) withConfig(change func(jsonObject) jsonObject) Step {
	switch config := s.config(); {
	case config == nil:
	case s.Call().API == CreateConsumer:
		body := parseObject(s.Data)
		body["config"] = json.RawMessage(change(config).String())
		s.Data = body.String()
	default:
		s.Data = change(config).String()
	}
	return s
}

// mapHeader returns a copy of header with change applied to each value. If change turns a non-empty value into "", the
// value is dropped.
func mapHeader(header map[string][]string, change func(key, value string) string) map[string][]string {
	changed := map[string][]string{}
	for key, values := range header {
		for _, value := range values {
			if newValue := change(key, value); newValue != "" || value == "" {
				changed[key] = append(changed[key], newValue)
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return changed
}

// mapSteps returns a copy of steps with change applied to each step.
func mapSteps(steps []Step, change func(*Step)) []Step {
	steps = slices.Clone(steps)
	for i := range steps {
		change(&steps[i])
	}
	return steps
}

// removeSteps returns steps without the steps for which drop is true. It renumbers stream sequences, so that the
// remaining steps refer to the same messages as before, and removes acks and deletions of removed messages.
//
// Removing the creation of a stream or consumer also removes the requests to it, which could otherwise only wait for
// their timeouts.
func removeSteps(steps []Step, drop func(i int) bool) (kept []Step) {
	removedSeqs := map[string][]uint64{} // the sequences of removed publishes, by stream
	type asset struct{ stream, consumer string }
	// An asset is missing while every step so far that creates it has been dropped.
	created, missing := map[asset]bool{}, map[asset]bool{}
	for i, s := range steps {
		call := s.Call()
		target := asset{stream: s.Stream, consumer: call.Consumer}
		if s.creates() {
			created[target] = created[target] || !drop(i)
			missing[target] = !created[target]
		}
		targetIsMissing := missing[target] || missing[asset{stream: s.Stream}]
		if drop(i) || targetIsMissing {
			if call.API == Publish && s.Seq > 0 {
				removedSeqs[s.Stream] = append(removedSeqs[s.Stream], s.Seq)
			}
			continue
		}
		if slices.Contains(removedSeqs[s.Stream], s.ackedOrDeletedSeq()) {
			continue
		}
		if call.API == DeleteStream {
			delete(removedSeqs, s.Stream) // a new stream of that name starts its sequences again
		}
		kept = append(kept, s.renumbered(removedSeqs[s.Stream]))
	}
	return kept
}

// ackedOrDeletedSeq returns the stream sequence that the step acks or deletes, or 0.
func (s Step) ackedOrDeletedSeq() (seq uint64) {
	switch s.Call().API {
	case Ack:
		seq = s.Seq
	case DeleteMessage:
		_ = json.Unmarshal(parseObject(s.Data)["seq"], &seq) // an invalid request deletes nothing
	}
	return seq
}

var sequenceField = regexp.MustCompile(`"(seq|opt_start_seq|up_to_seq)":\d+`)

// renumbered returns the step with its stream sequences adjusted for the removal of the given sequences.
func (s Step) renumbered(removed []uint64) Step {
	if len(removed) == 0 {
		return s
	}
	// A reference to a removed message becomes a reference to the next remaining message. The expected-last-sequence
	// headers below are the exception: they move back to the previous remaining message.
	renumber := func(seq uint64) uint64 {
		var removedBefore uint64
		for _, r := range removed {
			if r < seq {
				removedBefore++
			}
		}
		return seq - min(seq, removedBefore)
	}
	s.Seq = renumber(s.Seq)
	s.Data = sequenceField.ReplaceAllStringFunc(s.Data, func(field string) string {
		name, value, _ := strings.Cut(field, ":")
		seq, _ := strconv.ParseUint(value, 10, 64) // returns the maximum if the value is out of range
		return fmt.Sprint(name, ":", renumber(seq))
	})
	s.Header = mapHeader(s.Header, func(key, value string) string {
		seq, err := strconv.ParseUint(value, 10, 63)
		expectsSequence := key == nats.ExpectedLastSeqHdr || key == nats.ExpectedLastSubjSeqHdr
		if err != nil || !expectsSequence {
			return value
		}
		next := max(1, renumber(seq+1)) // the first remaining message after seq
		return fmt.Sprint(next - 1)
	})
	return s
}

// tidy merges adjacent waits and drops steps that have no effect: empty or leading waits, leading or repeated Converge
// steps, and heals of faults that were removed.
func tidy(steps []Step) (kept []Step) {
	injected := map[string]bool{}
	for _, s := range steps {
		last := &Step{Do: Converge} // a script starts on a converged cluster
		if len(kept) > 0 {
			last = &kept[len(kept)-1]
		}
		switch {
		case s.Do == Wait && last.Do == Wait:
			last.For += s.For
		case s.Do == Wait && (s.For == 0 || len(kept) == 0): // an empty or leading wait
		case s.Do == Converge && last.Do == Converge: // nothing has happened since the last convergence
		case s.Do == Heal && !injected[s.Fault.Label]: // its fault was removed
		default:
			kept = append(kept, s)
			injected[s.Fault.Label] = true
		}
	}
	return kept
}

// StepsForTopology returns the script's steps adapted to t, a topology with fewer nodes. It removes references to
// missing nodes, caps replica counts at the cluster size, and drops faults that are invalid on t.
func (s Script) StepsForTopology(t cluster.Topology) []Step {
	size := len(t.Members())
	lacks := func(id cluster.NodeID) bool { _, exists := t.Node(id); return !exists }
	steps := mapSteps(s.Steps, func(step *Step) {
		if lacks(cluster.NodeID(step.Node)) {
			step.Node = ""
		}
		remainingVictims := slices.DeleteFunc(slices.Clone(step.Fault.Target.Nodes), lacks)
		if step.Do == Fault && size == 1 {
			step.Fault.Target = faults.Target{Role: faults.RoleAll}
		} else if len(remainingVictims) > 0 { // a fault with no victim left is invalid, and is dropped below
			step.Fault.Target.Nodes = remainingVictims
		}
		*step = step.withConfig(func(o jsonObject) jsonObject {
			if n, _ := strconv.Atoi(string(o["num_replicas"])); n > size {
				o["num_replicas"] = json.RawMessage(strconv.Itoa(size))
			}
			return o
		})
	})
	return tidy(slices.DeleteFunc(steps, func(step Step) bool {
		return step.Do == Fault && step.check(t, map[string]bool{}) != nil
	}))
}
