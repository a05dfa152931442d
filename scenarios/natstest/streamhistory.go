package natstest

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// This file writes streams and traffic as the history of test clients, for the checkers of streams.

// describe adds a stream's configuration, the actions on it, and its content.
func (all *streams) describe(h *history.History, s *stream, content map[uint64]*history.Traffic,
	changes []history.Change) {
	name := s.Config.Name
	final, _ := json.Marshal(s.Config) // it was decoded from JSON
	m := history.Metadata{Target: name, Status: history.StreamFound, Config: s.limits(string(final)),
		Last: s.State.LastSeq, Msgs: s.State.Msgs,
		Use: &history.Use{Name: name, Usual: true, Shared: true, Origins: map[string]string{}}}
	for other := range all.byName {
		m.Use.Origins[history.OriginKey(other, "")] = other
	}
	edited := false
	for _, c := range slices.Concat(s.rollups, changes) {
		if c.Stream != name || c.Consumer != "" {
			continue
		}
		if c.Before != "" && !edited {
			m.Config, edited = s.limits(c.Before), true
		}
		c.After = s.limits(c.After)
		h.Events = append(h.Events, c.Event())
	}
	h.Events = append(h.Events, history.MetadataEvent("verify", m))
	for _, seq := range slices.Sorted(maps.Keys(content)) {
		h.Items = append(h.Items, history.Item{Target: name, Seq: seq, Key: content[seq].Subject,
			Value: all.name(content[seq])})
	}
	h.Drains = append(h.Drains, history.Drain{Target: name, At: s.readAt, Complete: true, Items: len(content),
		First: s.State.FirstSeq, Last: s.State.LastSeq})
}

// limits takes the excuses out of a configuration that do not apply. [stream.released] has accounted
// for consumers, and a stream that is half empty has not reached max_bytes.
func (s *stream) limits(config string) string {
	var cfg jetstream.StreamConfig
	if json.Unmarshal([]byte(config), &cfg) != nil {
		return config
	}
	if cfg.Retention == jetstream.LimitsPolicy && int64(s.State.Bytes) < cfg.MaxBytes/2 {
		cfg.MaxBytes = -1
	}
	cfg.Retention = jetstream.LimitsPolicy
	b, _ := json.Marshal(cfg)
	return string(b)
}

// addPublishes adds some of the publishes that a stream has acknowledged.
func (all *streams) addPublishes(h *history.History, s *stream, take func(*history.Traffic) bool) {
	known := map[uint64]bool{}
	for _, x := range all.acked[s.Config.Name] {
		if x.Duplicate && known[x.Seq] || !take(x) {
			continue
		}
		known[x.Seq] = true
		op := history.Op{ID: int64(len(h.Ops) + 1), Client: x.Instance, Kind: history.Publish, Target: x.Stream,
			Value: all.details.name(place{x.Stream, x.Seq}, x.Digest), Invoke: x.At, Complete: x.Done,
			Outcome: history.OK, Seq: x.Seq}
		if slices.ContainsFunc(s.Config.Subjects, func(f string) bool { return history.Matches(f, x.Subject) }) {
			op.Key = x.Subject // otherwise the account has mapped it
		}
		if x.Duplicate { // an earlier attempt has stored it, perhaps with other content
			op.Invoke, op.Key = 0, ""
			if first := s.stored[x.Seq]; first != nil && first.MsgID == x.MsgID {
				op.Value = all.name(first)
			}
		}
		h.Ops = append(h.Ops, op)
	}
}

// name is the same for a stored message and for all its copies.
func (all *streams) name(x *history.Traffic) string {
	first := place{x.Stream, x.Seq}
	for range all.byName { // streams may copy each other in a circle
		if from, ok := all.origin(first); ok {
			first = from
		}
	}
	return all.details.name(first, x.Digest)
}

// origin returns the place that a message was copied from.
func (all *streams) origin(of place) (place, bool) {
	switch s := all.byName[of.stream]; {
	case s == nil || len(origins(s.Config)) == 0:
		return place{}, false
	case s.Config.Mirror != nil:
		return place{s.Config.Mirror.Name, of.seq}, true
	}
	return all.details.origin(of)
}
