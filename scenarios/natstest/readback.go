package natstest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// stream is what the servers have of one stream, and what the program did with it.
type stream struct {
	*jetstream.StreamInfo
	consumers []*jetstream.ConsumerInfo
	stored    map[uint64]*history.Traffic
	rollups   []history.Change
	readAt    int64

	consumption
}

// streams are those to verify, with their origins and copies.
type streams struct {
	names   []string                      // to verify
	named   bool                          // by the test
	buckets []string                      // that the program wrote to, and that are not verified
	byName  map[string]*stream            // lacks those that do not exist
	acked   map[string][]*history.Traffic // the publishes before the streams were read
	details *details
}

func (c *Cluster) readStreams(ctx context.Context, reader *workload.Client, names []string) (*streams, error) {
	all := &streams{names: names, byName: map[string]*stream{}, acked: map[string][]*history.Traffic{},
		named: len(names) > 0, details: &c.program.details}
	for _, x := range c.history().Traffic {
		if x.Kind == history.AppPublish && x.Seq > 0 {
			all.acked[x.Stream] = append(all.acked[x.Stream], x)
		}
	}
	var linked []string
	list := reader.JS.ListStreams(ctx)
	for info := range list.Info() {
		for _, from := range origins(info.Config) {
			linked = append(linked, from.Name, info.Config.Name)
		}
	}
	if !all.named {
		all.choose(linked)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(all.names, linked)))) {
		switch s, err := c.readStream(ctx, reader, name); {
		case err == nil:
			all.byName[name] = s
		case !errors.Is(err, jetstream.ErrStreamNotFound):
			return nil, fmt.Errorf("read %s back: %w", name, err)
		case !all.named && len(all.acked[name]) == 0: // an origin elsewhere
			all.names = slices.DeleteFunc(all.names, func(other string) bool { return other == name })
		}
	}
	return all, list.Err()
}

// choose takes the streams that have acknowledged a publish, and some others.
func (all *streams) choose(others []string) {
	names := slices.AppendSeq(slices.Clone(others), maps.Keys(all.acked))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if strings.HasPrefix(name, "KV_") || strings.HasPrefix(name, "OBJ_") {
			all.buckets = append(all.buckets, name)
		} else {
			all.names = append(all.names, name)
		}
	}
}

func origins(cfg jetstream.StreamConfig) []*jetstream.StreamSource {
	if cfg.Mirror != nil {
		return []*jetstream.StreamSource{cfg.Mirror}
	}
	return cfg.Sources
}

func (c *Cluster) readStream(ctx context.Context, reader *workload.Client, name string) (*stream, error) {
	messages, err := reader.Messages(ctx, name)
	if err != nil {
		return nil, err
	}
	handle, err := reader.JS.Stream(ctx, name)
	if err != nil {
		return nil, err
	}
	s := &stream{StreamInfo: handle.CachedInfo(), stored: map[uint64]*history.Traffic{}, readAt: c.env.Recorder.Now()}
	for _, m := range messages {
		x := &history.Traffic{Stream: name, Seq: m.Sequence}
		c.program.tap.Describe(x, m.Subject, m.Header, m.Data)
		s.stored[x.Seq] = x
		s.noteRollup(m)
	}
	list := handle.ListConsumers(ctx)
	for info := range list.Info() {
		s.consumers = append(s.consumers, info)
	}
	return s, list.Err()
}

// noteRollup treats a message that replaces earlier ones as their purge.
func (s *stream) noteRollup(m jetstream.RawStreamMsg) {
	purge := history.Change{Kind: history.ChangePurged, Stream: s.Config.Name, To: s.readAt, Seen: true,
		LastSeq: m.Sequence - 1}
	switch m.Header.Get(jetstream.MsgRollup) {
	case "":
		return
	case jetstream.MsgRollupSubject:
		purge.Subject = m.Subject
	}
	s.rollups = append(s.rollups, purge)
}
