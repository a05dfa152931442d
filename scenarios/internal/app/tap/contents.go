package tap

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// contents writes streams as the observers of test clients do.
func (t *Tap) contents(all map[string]*stream, suffix string) *history.History {
	h, origins := &history.History{}, map[string]string{}
	for name := range all {
		origins[history.OriginKey(name, "")] = name + suffix
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s := all[name]
		s.drain.Target = name + suffix
		described := history.MetadataEvent("the application has ended", history.Metadata{Target: s.drain.Target,
			Status: history.StreamFound, Config: StreamConfig(s.StreamInfo), Replicas: s.Config.Replicas,
			First: s.State.FirstSeq, Last: s.State.LastSeq, Msgs: s.State.Msgs, Bytes: s.State.Bytes, Consumers: s.consumers,
			Use: &history.Use{Name: name, Usual: true, Shared: true, App: true, Origins: origins}})
		described.At = s.describedAt
		h.Events, h.Drains = append(h.Events, described), append(h.Drains, s.drain)
		for _, x := range s.messages {
			h.Items = append(h.Items, history.Item{Target: s.drain.Target, Seq: x.Seq, Key: x.Subject, Bytes: x.Bytes,
				Value: t.valueOf(&x, all), Rollup: x.Rollup})
		}
	}
	var traffic []*history.Traffic
	t.opts.Recorder.Last(func(h *history.History) { traffic = h.Traffic })
	for _, x := range traffic { // only its deliveries show what a copy had before consumers removed it
		s := all[x.Stream]
		if s == nil || x.Kind != history.AppDeliver {
			continue
		}
		isCopy := s.Config.Mirror != nil || len(s.Config.Sources) > 0
		if isCopy && s.Config.Retention != jetstream.LimitsPolicy {
			h.Deliveries = append(h.Deliveries, history.Delivery{Client: x.Instance, Target: s.drain.Target, Key: x.Subject,
				Value: t.valueOf(x, all), Seq: x.Seq, At: x.At})
		}
	}
	return h
}

// valueOf is the same for a stored message and for all its copies.
func (t *Tap) valueOf(x *history.Traffic, all map[string]*stream) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := place{x.Stream, x.Seq}
	for range all { // streams may copy each other in a circle
		switch s := all[first.stream]; {
		case s == nil:
		case s.Config.Mirror != nil:
			first.stream = s.Config.Mirror.Name
		case len(s.Config.Sources) > 0:
			first = cmp.Or(t.origins[first], first)
		}
	}
	return history.AppValue(first.stream, first.seq, x.Digest)
}
