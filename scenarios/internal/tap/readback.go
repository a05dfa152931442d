package tap

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/subject"
	"github.com/unibus/unibus/sut/await"
)

const (
	readBatch = 500
	readWait  = 10 * time.Second       // for one batch
	routePoll = 100 * time.Millisecond // until the other nodes know of a new consumer
)

// ReadBack records the streams and consumers of an account, and looks in the streams for publishes
// that got no ack. js must not pass through the tap.
func (t *Tap) ReadBack(ctx context.Context, js jetstream.JetStream) error {
	t.Flush()
	var errs []error
	list := js.ListStreams(ctx)
	for info := range list.Info() {
		if err := t.readStream(ctx, js, info.Config.Name); err != nil {
			errs = append(errs, fmt.Errorf("read %s back: %w", info.Config.Name, err))
		}
	}
	return errors.Join(append(errs, list.Err())...)
}

func (t *Tap) readStream(ctx context.Context, js jetstream.JetStream, name string) error {
	s, err := js.Stream(ctx, name)
	if err != nil {
		return err
	}
	consumers := s.ListConsumers(ctx)
	for c := range consumers.Info() {
		t.opts.Recorder.Traffic(consumerState(history.Traffic{Kind: history.AppConsumer}, c))
	}
	config, has := s.CachedInfo().Config, s.CachedInfo().State
	state := &history.State{Subjects: config.Subjects, Window: int64(config.Duplicates)}
	// A consumer would change what other streams retain.
	if config.Retention == jetstream.LimitsPolicy && has.Msgs > 0 && t.inDoubt(config.Subjects) {
		var recognized bool
		recognized, err = t.readMessages(ctx, s)
		state.Whole = err == nil && recognized && config.SubjectTransform == nil &&
			has.Msgs == has.LastSeq-max(config.FirstSeq, 1)+1
	}
	t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppStream, Stream: name, State: state})
	return errors.Join(err, consumers.Err())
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

// readMessages reports whether the stream has any message as the application sent it. If not, the
// application may work in another account, or a mapping changes its subjects.
func (t *Tap) readMessages(ctx context.Context, s jetstream.Stream) (recognized bool, err error) {
	c, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true})
	if err != nil {
		return false, err
	}
	defer func() { _ = s.DeleteConsumer(ctx, c.CachedInfo().Name) }() // it also expires
	created := time.Now()
	for left := s.CachedInfo().State.Msgs; left > 0; {
		batch, err := c.Fetch(int(min(left, readBatch)), jetstream.FetchMaxWait(readWait))
		if err != nil {
			return false, err
		}
		before := left
		for m := range batch.Messages() {
			left--
			recognized = t.recordStored(m) || recognized
		}
		if left == before && errors.Is(batch.Error(), nats.ErrNoResponders) && time.Since(created) < readWait &&
			await.Sleep(ctx, routePoll) {
			continue
		}
		if left == before || ctx.Err() != nil {
			return false, errors.Join(fmt.Errorf("%d messages did not arrive", left), batch.Error(), ctx.Err())
		}
	}
	return recognized, nil
}

// recordStored reports whether the application has published m.
func (t *Tap) recordStored(m jetstream.Msg) bool {
	x := history.Traffic{Kind: history.AppStored}
	readAckSubject(m.Reply(), &x)
	t.Describe(&x, m.Subject(), m.Headers(), m.Data())
	t.mu.Lock()
	defer t.mu.Unlock()
	doubt, published := t.published[contentOf(&x)]
	if x.Consumer, x.Count = "", 0; doubt {
		t.opts.Recorder.Traffic(x)
	}
	return published
}
