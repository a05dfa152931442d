package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Publish stores a message in its stream once, within the times of [Repeat]. A message without a Nats-Msg-Id
// gets a random one. The ack may say Duplicate.
//
// Publish always sends a message again that reached no leader. If an attempt may have arrived, it repeats only
// after it has read that the stream's duplicate window is a minute or more. For that, js must be a
// [jetstream.JetStream] whose user may read the stream's info.
//
// A [jetstream.APIError] means that the stream refused every attempt. After another error the message may be
// stored. If an answer is missing, the error matches that of ctx, or [context.DeadlineExceeded].
func Publish(ctx context.Context, js jetstream.Publisher, msg *nats.Msg, opts ...jetstream.PublishOpt) (
	*jetstream.PubAck, error) {
	// An attempt can outlive the call, and nats.go writes the options into the header.
	own := &nats.Msg{Subject: msg.Subject, Data: slices.Clone(msg.Data), Header: nats.Header{}}
	maps.Copy(own.Header, msg.Header)
	if own.Header.Get(jetstream.MsgIDHeader) == "" {
		own.Header.Set(jetstream.MsgIDHeader, rand.Text())
	}
	ctx, cancel := limited(ctx)
	defer cancel()
	p := publication{js: js, msg: own, opts: append(slices.Clone(opts), jetstream.WithRetryAttempts(0)),
		began: time.Now(), next: time.NewTimer(0), answers: make(chan answer[attempt]), last: "no answer"}
	defer p.next.Stop()
	return p.run(ctx)
}

// publication is one call of Publish.
type publication struct {
	js   jetstream.Publisher
	msg  *nats.Msg
	opts []jetstream.PublishOpt

	began    time.Time
	next     *time.Timer
	answers  chan answer[attempt]
	settings chan answer[*jetstream.StreamConfig] // nil unless they are being read
	giveUp   <-chan time.Time                     // nil unless the open attempts are taken for lost

	sent, open int    // attempts, and those that wait for an answer
	lost       bool   // an attempt has ended without an answer
	noRepeat   bool   // see errNoRepeat
	replicated bool   // the stream
	failure    error  // the first that another attempt would not mend
	last       string // the latest error
}

type attempt struct {
	number int
	ack    *jetstream.PubAck
}

func (p *publication) run(ctx context.Context) (*jetstream.PubAck, error) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-p.giveUp:
			return nil, p.unknown(context.DeadlineExceeded)
		case <-p.next.C:
			p.proceed(ctx)
		case s := <-p.settings:
			p.repeatWith(ctx, s)
		case a := <-p.answers:
			if a.err == nil {
				return a.value.ack, nil
			}
			p.note(a.value, a.err)
		}
		switch {
		case p.open > 0 || ctx.Err() != nil:
		case p.lost && (p.noRepeat || p.failure != nil):
			return nil, p.unknown(context.DeadlineExceeded)
		case p.failure != nil:
			return nil, p.failure
		}
	}
	return nil, p.unknown(ctx.Err())
}

// unknown wraps no refusal, because another attempt may have taken effect.
func (p *publication) unknown(why error) error { return fmt.Errorf("%w (%s)", why, p.last) }

func (p *publication) maySend() bool { return p.failure == nil && time.Since(p.began) <= repeatFor }

// proceed sends the message if no attempt can be stored. Otherwise it asks the stream first.
func (p *publication) proceed(ctx context.Context) {
	switch {
	case !p.maySend():
	case p.open == 0 && !p.lost:
		p.send(ctx)
	case p.settings == nil && !p.noRepeat:
		p.settings = make(chan answer[*jetstream.StreamConfig])
		go deliver(ctx, func(ctx context.Context) (*jetstream.StreamConfig, error) {
			return recognizing(ctx, p.js, p.msg)
		}, p.settings)
	}
}

func (p *publication) repeatWith(ctx context.Context, settings answer[*jetstream.StreamConfig]) {
	p.settings = nil
	switch {
	case errors.Is(settings.err, errNoRepeat):
		p.noRepeat = true
	case settings.err != nil:
		p.next.Reset(slowly(p.began))
	case p.maySend():
		p.replicated = settings.value.Replicas > 1
		p.send(ctx)
	}
}

func (p *publication) send(ctx context.Context) {
	p.sent, p.open = p.sent+1, p.open+1
	p.next.Reset(slowly(p.began))
	number, msg := p.sent, &nats.Msg{Subject: p.msg.Subject, Data: p.msg.Data, Header: maps.Clone(p.msg.Header)}
	go deliver(ctx, func(ctx context.Context) (attempt, error) {
		ack, err := p.js.PublishMsg(ctx, msg, p.opts...)
		return attempt{number, ack}, err
	}, p.answers)
}

// note takes in an attempt that has failed. A refusal says nothing about the other attempts: the server checks
// seals, limits and more before the id.
func (p *publication) note(a attempt, err error) {
	p.open, p.last = p.open-1, err.Error()
	switch {
	case hasCode(err, codeInProcess):
		p.next.Reset(slowly(p.began))
	case isFailover(err):
		p.lost = p.lost || !reachedNoLeader(err)
		p.next.Reset(quickly(p.began))
	case p.failure == nil:
		p.failure = err
	case !errors.As(err, new(*jetstream.APIError)):
		p.lost = true
	}
	// A replicated stream checks the id before the expected sequence. So it has taken no earlier attempt.
	conflict := hasCode(err, jetstream.JSErrCodeStreamWrongLastSequence) || hasCode(err, codeContended)
	if conflict && p.replicated && a.number == p.sent {
		p.giveUp = time.After(quickly(p.began))
	}
}
