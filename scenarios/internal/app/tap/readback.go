package tap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

// This file reads the streams back at the end of a run. Traffic alone cannot show whether a publish
// without a PubAck was stored, so the stored messages are matched against such publishes by subject
// and digest.
//
// The tap is a proxy that records the NATS traffic of the user's application in the run's history, for the
// checkers. A publish is unconfirmed if some attempt of it got no success reply.

// Reader reads an account's streams directly, bypassing the tap.
type Reader struct {
	JS       jetstream.JetStream
	Messages func(ctx context.Context, stream string) ([]jetstream.RawStreamMsg, error)
	Suffix   string // appended to a stream's name to form its history target
}

// A msgLocation identifies a stored message.
type msgLocation struct {
	stream string
	seq    uint64
}

// A streamSnapshot is one stream's state and contents as read from the servers.
type streamSnapshot struct {
	*jetstream.StreamInfo
	consumers   []history.ConsumerState
	describedAt int64
	messages    []history.Traffic
	drain       history.Drain // the stream's bounds after all messages were read; zero if they were not read
}

// ReadBack records the account's streams and consumers, and which unconfirmed publishes were
// stored. It also returns a separate history, in the format that test clients use, with the
// metadata and contents of the streams that the application used and of all mirrors, sourcing
// streams and their origins.
func (t *Tap) ReadBack(ctx context.Context, r Reader) (*history.History, error) {
	t.Flush()
	streams, used := map[string]*streamSnapshot{}, t.usedStreams()
	list := r.JS.ListStreams(ctx)
	for info := range list.Info() {
		streams[info.Config.Name] = &streamSnapshot{StreamInfo: info}
		// Both ends of a mirror or source count as used, so that the copy can be compared with its origin.
		for _, from := range append(slices.Clip(info.Config.Sources), info.Config.Mirror) {
			if from != nil {
				used[from.Name], used[info.Config.Name] = true, true
			}
		}
	}
	for name := range used { // the stream list omits streams that have no leader
		if streams[name] == nil {
			streams[name] = &streamSnapshot{}
		}
	}
	errs := []error{list.Err()}
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		err := t.readStream(ctx, r, name, streams[name], used[name])
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			errs = append(errs, fmt.Errorf("read %s back: %w", name, err))
		}
	}
	maps.DeleteFunc(streams, func(name string, s *streamSnapshot) bool { return !used[name] || !s.drain.Complete })
	return t.contents(streams, r.Suffix), errors.Join(errs...)
}

// usedStreams returns the streams that have acknowledged a publish or delivered a message.
func (t *Tap) usedStreams() map[string]bool {
	used := map[string]bool{}
	t.opts.Recorder.Last(func(h *history.History) {
		for _, x := range h.Traffic {
			if x.Seq > 0 { // a stream sequence appears in a PubAck or a delivery
				used[x.Stream] = true
			}
		}
	})
	return used
}

// readStream fills in s, and records the stream and its consumers. It reads the messages only if
// the stream is used or may hold an unconfirmed publish.
func (t *Tap) readStream(ctx context.Context, r Reader, name string, s *streamSnapshot, used bool) error {
	s.describedAt = t.opts.Recorder.Now()
	handle, err := r.JS.Stream(ctx, name)
	if err != nil {
		return err
	}
	s.StreamInfo = handle.CachedInfo()
	err = t.readConsumers(ctx, handle, s)
	t.observeIfKnown(streamOrConsumer{stream: name}, func() { t.observeStream(s.StreamInfo) })
	state := &history.State{Subjects: s.Config.Subjects, Window: int64(s.Config.Duplicates)}
	// Other retention policies remove acked messages, so there a missing message would prove nothing.
	mayHoldUnconfirmed := s.Config.Retention == jetstream.LimitsPolicy && t.hasUnconfirmed(s.Config.Subjects)
	if err == nil && (used || mayHoldUnconfirmed) {
		err = t.readMessages(ctx, r, s)
	}
	if err == nil && mayHoldUnconfirmed {
		holdsAppMessages := t.recordStored(s)
		// Whole tells the checkers that a publish which is absent from the stream was never stored.
		state.Whole = holdsAppMessages && s.hasEverySequence() && s.Config.SubjectTransform == nil
	}
	if err == nil {
		t.recordUnseenCauses(s)
	}
	t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppStream, Stream: name, State: state})
	return err
}

// readConsumers records the stream's consumers, and adds them to s.
func (t *Tap) readConsumers(ctx context.Context, stream jetstream.Stream, s *streamSnapshot) error {
	consumers := stream.ListConsumers(ctx)
	for c := range consumers.Info() {
		t.opts.Recorder.Traffic(consumerState(history.Traffic{Kind: history.AppConsumer}, c))
		t.observeIfKnown(streamOrConsumer{stream: c.Stream, consumer: c.Name}, func() { t.observeConsumer(c) })
		s.consumers = append(s.consumers, history.ConsumerState{Name: c.Name, Config: consumerConfig(c),
			Pending: c.NumPending, AckPending: c.NumAckPending, AckFloor: c.AckFloor.Stream, Idle: c.Delivered.Consumer == 0})
	}
	return consumers.Err()
}

// hasEverySequence reports whether the stream still has every sequence from its configured first one, by default 1, to
// its last.
func (s *streamSnapshot) hasEverySequence() bool {
	return uint64(len(s.messages)) == s.drain.Last-max(s.Config.FirstSeq, 1)+1
}

// observeIfKnown calls observe, with t.mu held, if the application has seen o before. This catches
// a configuration update whose reply was lost.
func (t *Tap) observeIfKnown(o streamOrConsumer, observe func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lastObserved[o].at > 0 {
		observe()
	}
}

// hasUnconfirmed reports whether a publish to one of the subjects was not confirmed.
func (t *Tap) hasUnconfirmed(subjects []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for content, publish := range t.published {
		if publish.unconfirmed && subject.Overlap(subjects, []string{content.subject}) {
			return true
		}
	}
	return false
}

func (t *Tap) readMessages(ctx context.Context, r Reader, s *streamSnapshot) error {
	messages, err := r.Messages(ctx, s.Config.Name)
	if err != nil {
		return err
	}
	for _, m := range messages {
		x := history.Traffic{Kind: history.AppStored, Stream: s.Config.Name, Seq: m.Sequence,
			Bytes:  (&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}).Size(),
			Rollup: clip(m.Header.Get(jetstream.MsgRollup))}
		t.Describe(&x, m.Subject, m.Header, m.Data)
		s.messages = append(s.messages, x)
	}
	after, err := r.JS.Stream(ctx, s.Config.Name)
	if err != nil {
		return err
	}
	state := after.CachedInfo().State
	s.drain = history.Drain{At: t.opts.Recorder.Now(), Complete: true, Items: len(messages), First: state.FirstSeq,
		Last: state.LastSeq}
	return nil
}

// recordStored records the stored messages that match an unconfirmed publish. It reports whether
// any stored message matches any of the application's publishes. If none does, the application may
// be using another account, or a mapping may be changing its subjects.
func (t *Tap) recordStored(s *streamSnapshot) (holdsAppMessages bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, x := range s.messages {
		publish, byApp := t.published[contentOf(&x)]
		if publish.unconfirmed {
			t.opts.Recorder.Traffic(x)
		}
		holdsAppMessages = holdsAppMessages || byApp
	}
	return holdsAppMessages
}

// recordUnseenCauses records the causes that the stream has and the traffic does not show. A cause is a message
// that, by one of the user's 'follows' rules, must lead to another message. Test clients, mirrors and sources store
// messages without passing the tap, so nothing else would show that the application skipped such a message.
func (t *Tap) recordUnseenCauses(s *streamSnapshot) {
	seen := map[uint64]bool{} // the stream's sequences that appear in the traffic
	t.opts.Recorder.Last(func(h *history.History) {
		for _, x := range h.Traffic {
			if x.Stream == s.Config.Name {
				seen[x.Seq] = true
			}
		}
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, x := range s.messages {
		isCause := func(k ruleKey) bool { return k.isCause && subject.Covers(k.filter, x.Subject) }
		if !seen[x.Seq] && len(x.Keys) > 0 && slices.ContainsFunc(t.ruleKeys, isCause) {
			t.opts.Recorder.Traffic(x)
		}
	}
}
