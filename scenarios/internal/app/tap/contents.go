package tap

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// This file converts the streams that were read at the end of a run (see readback.go) to history records for the
// checkers. Each stream is filed under a target: its name plus a suffix that sets it apart from the test clients'
// records. A stream yields a metadata event, one Item per stored message, and a Drain, which says that it was read to
// its end.
//
// The checkers compare a mirror or sourcing stream with its origin by message value. If ORDERS #7 was sourced into
// ALL as #31, both get a value that names ORDERS #7. Tap.origins holds those links, from the Nats-Stream-Source
// header.

// contents converts streams to the history format that test clients' observers record, so that the
// same checkers apply.
func (t *Tap) contents(streams map[string]*streamSnapshot, suffix string) *history.History {
	h, originTargets := &history.History{}, map[string]string{}
	for name := range streams {
		originTargets[history.OriginKey(name, "")] = name + suffix
	}
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		s := streams[name]
		s.drain.Target = name + suffix
		use := &history.Use{
			Name:    name,
			Usual:   true,          // the stream is in the default account
			Shared:  true,          // it may have writers that the history lacks
			App:     true,          // its publishes are in the application's traffic
			Origins: originTargets, // the streams that it may mirror or source
		}
		described := history.MetadataEvent("the application has ended", history.Metadata{Target: s.drain.Target,
			Status: history.StreamFound, Config: StreamConfig(s.StreamInfo), Replicas: s.Config.Replicas,
			First: s.State.FirstSeq, Last: s.State.LastSeq, Msgs: s.State.Msgs, Bytes: s.State.Bytes, Consumers: s.consumers,
			Use: use})
		described.At = s.describedAt
		h.Events = append(h.Events, described)
		h.Drains = append(h.Drains, s.drain)
		for _, x := range s.messages {
			h.Items = append(h.Items, history.Item{Target: s.drain.Target, Seq: x.Seq, Key: x.Subject, Bytes: x.Bytes,
				Value: t.valueOf(&x, streams), Rollup: x.Rollup})
		}
	}
	var traffic []*history.Traffic
	// Get the application's traffic that has been recorded so far.
	t.opts.Recorder.Last(func(h *history.History) { traffic = h.Traffic })
	// With interest or work queue retention, acked messages are removed, so only the deliveries
	// show that a mirror or sourcing stream ever had them.
	for _, x := range traffic {
		s := streams[x.Stream]
		if s == nil || x.Kind != history.AppDeliver {
			continue
		}
		isCopy := s.Config.Mirror != nil || len(s.Config.Sources) > 0
		if isCopy && s.Config.Retention != jetstream.LimitsPolicy {
			h.Deliveries = append(h.Deliveries, history.Delivery{Client: x.Instance, Target: s.drain.Target, Key: x.Subject,
				Value: t.valueOf(x, streams), Seq: x.Seq, At: x.At})
		}
	}
	return h
}

// valueOf returns an identifier that a message shares with all its mirrored and sourced copies. It
// follows the copies back to the original stream and sequence.
func (t *Tap) valueOf(x *history.Traffic, streams map[string]*streamSnapshot) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	origin := msgLocation{stream: x.Stream, seq: x.Seq}
	for range streams { // bounded, because sources can form a cycle
		switch s := streams[origin.stream]; {
		case s == nil:
		case s.Config.Mirror != nil:
			origin.stream = s.Config.Mirror.Name // a mirror keeps the sequences
		case len(s.Config.Sources) > 0:
			origin = cmp.Or(t.origins[origin], origin)
		}
	}
	return history.AppValue(origin.stream, origin.seq, x.Digest)
}
