package cause

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// flow is the messages of one instance on a family of subjects. Core NATS has no stream.
type flow struct{ instance, stream, family, consumer string }

// flows say which instances depend on which streams, and on each other.
type flows struct {
	sent, received map[flow]bool
	instances      map[string]bool // all, also those without messages
}

func flowsOf(h *history.History) flows {
	all := flows{sent: map[flow]bool{}, received: map[flow]bool{}, instances: map[string]bool{}}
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

// use reports whether one of some instances writes or reads one of some streams. No instances means all.
func (all flows) use(instances, streams []string) bool {
	return touch(all.sent, instances, streams) || touch(all.received, instances, streams)
}

func touch(some map[flow]bool, instances, streams []string) bool {
	for f := range some {
		meant := len(instances) == 0 || slices.Contains(instances, f.instance)
		if meant && shareStream(streams, []string{f.stream}) {
			return true
		}
	}
	return false
}

// readers returns the instances that read one of some streams.
func (all flows) readers(streams []string) (names []string) {
	for name := range all.instances {
		if touch(all.received, []string{name}, streams) {
			names = append(names, name)
		}
	}
	return names
}

// subscribers returns the instances that get a family of subjects.
func (all flows) subscribers(family string) (names []string) {
	for f := range all.received {
		if f.family == family {
			names = append(names, f.instance)
		}
	}
	return names
}

// peers returns the instances that share a consumer with one of these.
func (all flows) peers(instances []string) (names []string) {
	for f := range all.received {
		shares := func(name string) bool { return all.received[flow{name, f.stream, f.family, f.consumer}] }
		if f.consumer != "" && slices.ContainsFunc(instances, shares) {
			names = append(names, f.instance)
		}
	}
	return names
}

// feed reports whether one of the senders publishes what one of the receivers gets.
func (all flows) feed(senders, receivers []string) bool {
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

// shareStream knows that claims name a bucket, and traffic names its stream.
func shareStream(a, b []string) bool {
	holds := func(streams []string) func(string) bool {
		return func(target string) bool {
			return slices.Contains(streams, target) || slices.Contains(streams, "KV_"+target) ||
				slices.Contains(streams, "OBJ_"+target)
		}
	}
	return slices.ContainsFunc(a, holds(b)) || slices.ContainsFunc(b, holds(a))
}
