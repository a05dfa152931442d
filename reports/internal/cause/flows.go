package cause

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
)

// This file infers from the traffic which instances use which streams, and which instances depend on
// each other.
//
// The traffic is the recorded NATS activity of the user's application, and an instance is one replica of that
// application. A subject family is a subject with its IDs replaced by "*", such as "orders.*.paid".

// A flow is the messages that one instance sends or receives on a subject family. stream and consumer
// are empty for core NATS.
type flow struct{ instance, stream, family, consumer string }

// flows is the set of all flows in a history.
type flows struct {
	sent, received map[flow]bool
	instances      map[string]bool // every instance, even if it has no flow
	dependencies   map[string]bool // the instances that never use NATS, such as a database
}

func flowsOf(h *history.History) flows {
	all := flows{sent: map[flow]bool{}, received: map[flow]bool{}, instances: map[string]bool{},
		dependencies: conduct.Dependencies(h)}
	for _, x := range h.Traffic {
		all.instances[x.Instance] = true
		switch x.Kind {
		case history.AppPublish:
			all.sent[flow{x.Instance, x.Stream, x.Family(), x.Consumer}] = true
		case history.AppDeliver:
			all.received[flow{x.Instance, x.Stream, x.Family(), x.Consumer}] = true
		}
	}
	return all
}

// usesStream reports whether any of the instances writes or reads any of the streams. An empty list of
// instances matches every instance.
func (all flows) usesStream(instances, streams []string) bool {
	return anyFlow(all.sent, instances, streams) || anyFlow(all.received, instances, streams)
}

// readsStream is like [flows.usesStream], but counts only reading.
func (all flows) readsStream(instances, streams []string) bool {
	return anyFlow(all.received, instances, streams)
}

// anyFlow is like [flows.usesStream] for a single set of flows.
func anyFlow(some map[flow]bool, instances, streams []string) bool {
	for f := range some {
		selected := len(instances) == 0 || slices.Contains(instances, f.instance)
		if selected && shareStream(streams, []string{f.stream}) {
			return true
		}
	}
	return false
}

// readers returns the instances that read any of the streams.
func (all flows) readers(streams []string) (names []string) {
	for name := range all.instances {
		if all.readsStream([]string{name}, streams) {
			names = append(names, name)
		}
	}
	return names
}

// subscribers returns the instances that receive messages on a subject family.
func (all flows) subscribers(family string) (names []string) {
	for f := range all.received {
		if f.family == family {
			names = append(names, f.instance)
		}
	}
	return names
}

// peers returns the instances that read from the same consumer as any of the given instances.
func (all flows) peers(instances []string) (names []string) {
	for f := range all.received {
		shares := func(name string) bool { return all.received[flow{name, f.stream, f.family, f.consumer}] }
		if f.consumer != "" && slices.ContainsFunc(instances, shares) {
			names = append(names, f.instance)
		}
	}
	return names
}

// publishesTo reports whether any sender publishes to a subject family that any receiver reads.
func (all flows) publishesTo(senders, receivers []string) bool {
	families := map[string]bool{}
	for f := range all.sent {
		if slices.Contains(senders, f.instance) {
			families[f.family] = true
		}
	}
	for f := range all.received {
		if families[f.family] && slices.Contains(receivers, f.instance) {
			return true
		}
	}
	return false
}

// shareStream reports whether a and b have a stream in common. A bucket matches its stream, because
// claims name the bucket and traffic names the stream.
func shareStream(a, b []string) bool {
	holds := func(streams []string) func(string) bool {
		return func(target string) bool {
			return slices.Contains(streams, target) || slices.Contains(streams, "KV_"+target) ||
				slices.Contains(streams, "OBJ_"+target)
		}
	}
	return slices.ContainsFunc(a, holds(b)) || slices.ContainsFunc(b, holds(a))
}
