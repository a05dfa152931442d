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

// An object is the body of a request.
type object map[string]json.RawMessage

// parse returns nil for anything but an object in JSON.
func parse(text string) (o object) {
	if json.Unmarshal([]byte(text), &o) != nil {
		return nil
	}
	return o
}

func (o object) String() string {
	b, _ := json.Marshal(o) // its values were JSON
	return strings.ReplaceAll(string(b), `\u003e`, ">")
}

func (o object) without(keys ...string) object {
	maps.DeleteFunc(o, func(key string, _ json.RawMessage) bool { return slices.Contains(keys, key) })
	return o
}

// withoutZeros leaves out what nats.go writes for options that are not set.
func (o object) withoutZeros() object {
	unset := map[string]string{"retention": `"limits"`, "discard": `"old"`, "compression": `"none"`,
		"replay_policy": `"instant"`}
	maps.DeleteFunc(o, func(key string, value json.RawMessage) bool {
		return slices.Contains([]string{"0", "false", `""`, "{}", "null", unset[key]}, string(value))
	})
	return o
}

// config returns that of the stream or consumer that a step creates or updates, or nil.
func (s Step) config() object {
	switch s.Call().API {
	case CreateStream, UpdateStream:
		return parse(s.Data)
	case CreateConsumer:
		return parse(string(parse(s.Data)["config"]))
	}
	return nil
}

// WithoutDefaults shortens the configuration that a step sends.
func (s Step) WithoutDefaults() Step { return s.withConfig(object.withoutZeros) }

func (s Step) withConfig(change func(object) object) Step {
	switch config := s.config(); {
	case config == nil:
	case s.Call().API == CreateConsumer:
		body := parse(s.Data)
		body["config"] = json.RawMessage(change(config).String())
		s.Data = body.String()
	default:
		s.Data = change(config).String()
	}
	return s
}

// mapValues returns a copy of a header, without the values that become "".
func mapValues(header map[string][]string, change func(key, value string) string) map[string][]string {
	changed := map[string][]string{}
	for key, values := range header {
		for _, value := range values {
			if now := change(key, value); now != "" || value == "" {
				changed[key] = append(changed[key], now)
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return changed
}

// each returns a copy of the steps, with a change to each.
func each(steps []Step, change func(*Step)) []Step {
	steps = slices.Clone(steps)
	for i := range steps {
		change(&steps[i])
	}
	return steps
}

// without leaves out some steps. The others go on naming the same messages, whose sequences are now lower.
// The requests to a stream or consumer go with its creation: each would wait for an answer in vain.
func without(steps []Step, gone func(i int) bool) (left []Step) {
	removed := map[string][]uint64{} // by stream
	type asset struct{ stream, consumer string }
	created, lacking := map[asset]bool{}, map[asset]bool{}
	for i, s := range steps {
		call := s.Call()
		own := asset{s.Stream, call.Consumer}
		if s.creates() {
			created[own] = created[own] || !gone(i)
			lacking[own] = !created[own]
		}
		switch api := call.API; {
		case gone(i), lacking[own], lacking[asset{stream: s.Stream}]:
			if api == Publish && s.Seq > 0 {
				removed[s.Stream] = append(removed[s.Stream], s.Seq)
			}
		case slices.Contains(removed[s.Stream], s.removes()):
		case api == DeleteStream:
			delete(removed, s.Stream)
			left = append(left, s)
		default:
			left = append(left, s.renumbered(removed[s.Stream]))
		}
	}
	return left
}

// removes returns the sequence that a step acknowledges or deletes, or 0.
func (s Step) removes() (seq uint64) {
	switch s.Call().API {
	case Ack:
		seq = s.Seq
	case DeleteMessage:
		_ = json.Unmarshal(parse(s.Data)["seq"], &seq) // an invalid request deletes nothing
	}
	return seq
}

var sequenceField = regexp.MustCompile(`"(seq|opt_start_seq|up_to_seq)":\d+`)

func (s Step) renumbered(removed []uint64) Step {
	if len(removed) == 0 {
		return s
	}
	// A start moves on to the next message that is left, and an expectation back to the one before.
	next := func(seq uint64) uint64 {
		return seq - min(seq, uint64(len(slices.DeleteFunc(slices.Clone(removed), func(r uint64) bool { return r >= seq }))))
	}
	s.Seq = next(s.Seq)
	s.Data = sequenceField.ReplaceAllStringFunc(s.Data, func(field string) string {
		name, value, _ := strings.Cut(field, ":")
		seq, _ := strconv.ParseUint(value, 10, 64) // the largest one if it is out of range
		return fmt.Sprint(name, ":", next(seq))
	})
	s.Header = mapValues(s.Header, func(key, value string) string {
		seq, err := strconv.ParseUint(value, 10, 63)
		if err != nil || key != nats.ExpectedLastSeqHdr && key != nats.ExpectedLastSubjSeqHdr {
			return value
		}
		return fmt.Sprint(max(1, next(seq+1)) - 1)
	})
	return s
}

// tidy joins waits, and leaves out steps that do nothing.
func tidy(steps []Step) (left []Step) {
	begun := map[string]bool{}
	for _, s := range steps {
		last := &Step{Do: Converge}
		if len(left) > 0 {
			last = &left[len(left)-1]
		}
		switch {
		case s.Do == Wait && last.Do == Wait:
			last.For += s.For
		case s.Do == Wait && (s.For == 0 || len(left) == 0), s.Do == Converge && last.Do == Converge,
			s.Do == Heal && !begun[s.Fault.Label]:
		default:
			left, begun[s.Fault.Label] = append(left, s), true
		}
	}
	return left
}

// On returns the steps for a topology with fewer nodes.
func (s Script) On(t cluster.Topology) []Step {
	size := len(t.Members())
	lacks := func(id cluster.NodeID) bool { _, exists := t.Node(id); return !exists }
	steps := each(s.Steps, func(step *Step) {
		step.Node = labelIf(!lacks(cluster.NodeID(step.Node)), step.Node)
		if step.Do == Fault && size == 1 {
			step.Fault.Target = faults.Target{Role: faults.RoleAll}
		} else if left := slices.DeleteFunc(slices.Clone(step.Fault.Target.Nodes), lacks); len(left) > 0 {
			step.Fault.Target.Nodes = left
		}
		*step = step.withConfig(func(o object) object {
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
