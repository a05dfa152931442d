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

// Reader reads the streams of an account, and not through the tap.
type Reader struct {
	JS       jetstream.JetStream
	Messages func(ctx context.Context, stream string) ([]jetstream.RawStreamMsg, error)
	Suffix   string // follows the name of a stream in its target
}

// place is where a message is stored.
type place struct {
	stream string
	seq    uint64
}

// stream is what the servers have of one stream.
type stream struct {
	*jetstream.StreamInfo
	consumers   []history.ConsumerState
	describedAt int64
	messages    []history.Traffic
	drain       history.Drain // zero if it was not read
}

// ReadBack records the streams and consumers of an account, and what became of publishes that got no ack.
// It returns descriptions and contents, as in the record of test clients, of the streams that the
// application has used, and of all copies and their origins.
func (t *Tap) ReadBack(ctx context.Context, r Reader) (*history.History, error) {
	t.Flush()
	all, used := map[string]*stream{}, t.usedStreams()
	list := r.JS.ListStreams(ctx)
	for info := range list.Info() {
		all[info.Config.Name] = &stream{StreamInfo: info}
		for _, from := range append(slices.Clip(info.Config.Sources), info.Config.Mirror) {
			if from != nil {
				used[from.Name], used[info.Config.Name] = true, true
			}
		}
	}
	for name := range used { // the list lacks a stream without a leader
		if all[name] == nil {
			all[name] = &stream{}
		}
	}
	errs := []error{list.Err()}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		err := t.readStream(ctx, r, name, all[name], used[name])
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			errs = append(errs, fmt.Errorf("read %s back: %w", name, err))
		}
	}
	maps.DeleteFunc(all, func(name string, s *stream) bool { return !used[name] || !s.drain.Complete })
	return t.contents(all, r.Suffix), errors.Join(errs...)
}

// usedStreams are those that have acknowledged a publish or delivered a message.
func (t *Tap) usedStreams() map[string]bool {
	used := map[string]bool{}
	t.opts.Recorder.Last(func(h *history.History) {
		for _, x := range h.Traffic {
			if x.Seq > 0 {
				used[x.Stream] = true
			}
		}
	})
	return used
}

func (t *Tap) readStream(ctx context.Context, r Reader, name string, s *stream, used bool) error {
	s.describedAt = t.opts.Recorder.Now()
	handle, err := r.JS.Stream(ctx, name)
	if err != nil {
		return err
	}
	s.StreamInfo = handle.CachedInfo()
	consumers := handle.ListConsumers(ctx)
	for c := range consumers.Info() {
		t.opts.Recorder.Traffic(consumerState(history.Traffic{Kind: history.AppConsumer}, c))
		t.seeAgain(object{c.Stream, c.Name}, func() { t.seeConsumer(c) })
		s.consumers = append(s.consumers, history.ConsumerState{Name: c.Name, Config: consumerConfig(c),
			Pending: c.NumPending, AckPending: c.NumAckPending, AckFloor: c.AckFloor.Stream, Idle: c.Delivered.Consumer == 0})
	}
	t.seeAgain(object{stream: name}, func() { t.seeStream(s.StreamInfo) })
	state := &history.State{Subjects: s.Config.Subjects, Window: int64(s.Config.Duplicates)}
	doubt := s.Config.Retention == jetstream.LimitsPolicy && t.inDoubt(s.Config.Subjects)
	err = consumers.Err()
	if err == nil && (used || doubt) {
		err = t.readMessages(ctx, r, s)
	}
	if err == nil && doubt {
		recorded := t.recordStored(s)
		noneRemoved := uint64(len(s.messages)) == s.drain.Last-max(s.Config.FirstSeq, 1)+1
		state.Whole = recorded && noneRemoved && s.Config.SubjectTransform == nil
	}
	if err == nil {
		t.recordUnseenCauses(s)
	}
	t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppStream, Stream: name, State: state})
	return err
}

// seeAgain calls see for what the application has seen before. The answer to its last edit may be lost.
func (t *Tap) seeAgain(o object, see func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.seen[o].at > 0 {
		see()
	}
}

// inDoubt reports whether a publish to one of the subjects got no ack.
func (t *Tap) inDoubt(subjects []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c, doubt := range t.published {
		if doubt && subject.Overlap(subjects, []string{c.subject}) {
			return true
		}
	}
	return false
}

func (t *Tap) readMessages(ctx context.Context, r Reader, s *stream) error {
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

// recordStored records the messages whose publish got no ack. It reports whether the stream has any
// message as the application sent it. If not, the application may work in another account, or a mapping
// changes its subjects.
func (t *Tap) recordStored(s *stream) (recognized bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, x := range s.messages {
		doubt, published := t.published[contentOf(&x)]
		if doubt {
			t.opts.Recorder.Traffic(x)
		}
		recognized = recognized || published
	}
	return recognized
}

// recordUnseenCauses records the causes of rules that the stream has and the traffic does not show. Test clients,
// mirrors and sources store messages without passing the tap, so nothing else would show that such a message was
// skipped.
func (t *Tap) recordUnseenCauses(s *stream) {
	seen := map[uint64]bool{}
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
		isCause := func(k key) bool { return k.ofCause && subject.Covers(k.filter, x.Subject) }
		if !seen[x.Seq] && len(x.Keys) > 0 && slices.ContainsFunc(t.keys, isCause) {
			t.opts.Recorder.Traffic(x)
		}
	}
}
