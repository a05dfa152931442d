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

// This file retries a JetStream publish across a failover without storing the message twice.
//
// Failed attempts are of two kinds. An attempt that reached no leader had no effect, so it can always be retried. An
// attempt that is unanswered, or whose connection broke, may have been stored. Retrying that is safe only if the
// stream discards the second copy. All attempts therefore carry the same Nats-Msg-Id, and the stream's duplicate
// window is read before each such retry (see dedup.go).
//
// Attempts overlap: a retry does not cancel earlier attempts, and the first ack ends the call. A rejection by the
// stream is returned only when no other attempt can have been stored.

// Publish stores msg in its stream at most once, and retries during a failover with the delays and timeouts of
// [Repeat]. A message without a Nats-Msg-Id header is sent with a random ID. The ack may have Duplicate set after a
// retry.
//
// Publish always retries an attempt that reached no leader. If an attempt may have arrived, Publish retries only after
// it has confirmed that the stream is replicated and has a duplicate window of at least a minute. For that, js must be
// a [jetstream.JetStream] whose user may read the stream's info.
//
// A [jetstream.APIError] means that the stream rejected every attempt. After any other error, the message may or may
// not be stored. If an attempt remained unanswered, the error wraps ctx.Err() or [context.DeadlineExceeded].
func Publish(ctx context.Context, js jetstream.Publisher, msg *nats.Msg, opts ...jetstream.PublishOpt) (
	*jetstream.PubAck, error) {
	// Copy the message, because an attempt can outlive the call, and nats.go writes the options into the header.
	msgCopy := &nats.Msg{Subject: msg.Subject, Data: slices.Clone(msg.Data), Header: nats.Header{}}
	maps.Copy(msgCopy.Header, msg.Header)
	if msgCopy.Header.Get(jetstream.MsgIDHeader) == "" {
		msgCopy.Header.Set(jetstream.MsgIDHeader, rand.Text())
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	p := publishCall{
		js:          js,
		msg:         msgCopy,
		opts:        append(slices.Clone(opts), jetstream.WithRetryAttempts(0)), // this file does the retries
		startedAt:   time.Now(),
		retryTimer:  time.NewTimer(0), // fires at once, for the first attempt
		results:     make(chan result[attempt]),
		lastErrText: "no answer",
	}
	defer p.retryTimer.Stop()
	return p.run(ctx)
}

// A publishCall is the state of one call of [Publish]. Only the goroutine in run changes it.
type publishCall struct {
	js   jetstream.Publisher
	msg  *nats.Msg
	opts []jetstream.PublishOpt

	startedAt  time.Time
	retryTimer *time.Timer
	results    chan result[attempt]
	dedupCheck chan result[struct{}] // nil unless the stream's configuration is being read
	giveUp     <-chan time.Time      // set after a sequence conflict; see handleFailure

	sent         int    // number of attempts begun
	inFlight     int    // number of attempts that still wait for an answer
	maybeStored  bool   // an attempt ended without an answer, so it may have been stored
	retryUnsafe  bool   // the stream is not known to deduplicate; see errRetryUnsafe
	permanentErr error  // the first error that a retry would not fix
	lastErrText  string // the most recent error of any attempt
}

// An attempt is one transmission of the message.
type attempt struct {
	number int // counts from 1
	ack    *jetstream.PubAck
}

// run sends the message, and handles timers and results until the outcome is decided or ctx ends.
func (p *publishCall) run(ctx context.Context) (*jetstream.PubAck, error) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-p.giveUp:
			return nil, p.unknownOutcome(context.DeadlineExceeded)
		case <-p.retryTimer.C:
			p.sendOrReadConfig(ctx)
		case check := <-p.dedupCheck:
			p.retryIfSafe(ctx, check.err)
		case a := <-p.results:
			if a.err == nil {
				return a.value.ack, nil
			}
			p.handleFailure(a.value, a.err)
		}
		switch {
		case p.inFlight > 0 || ctx.Err() != nil:
			// An attempt may still succeed, or the loop is about to end.
		case p.maybeStored && (p.retryUnsafe || p.permanentErr != nil):
			// An attempt may be stored, and no retry can settle that. Report it like an unanswered attempt.
			return nil, p.unknownOutcome(context.DeadlineExceeded)
		case p.permanentErr != nil:
			return nil, p.permanentErr
		}
	}
	return nil, p.unknownOutcome(ctx.Err())
}

// unknownOutcome returns the error for a message that may or may not be stored. It quotes the last attempt's error
// without wrapping it, because a wrapped [jetstream.APIError] would tell the caller that nothing was stored.
func (p *publishCall) unknownOutcome(cause error) error {
	return fmt.Errorf("%w (%s)", cause, p.lastErrText)
}

func (p *publishCall) maySend() bool {
	return p.permanentErr == nil && time.Since(p.startedAt) <= retryPeriod
}

// sendOrReadConfig sends the message if no earlier attempt can have been stored. Otherwise it starts to read the
// stream's configuration, and retryIfSafe decides when that arrives.
func (p *publishCall) sendOrReadConfig(ctx context.Context) {
	switch {
	case !p.maySend():
	case p.inFlight == 0 && !p.maybeStored:
		p.send(ctx)
	case p.dedupCheck == nil && !p.retryUnsafe:
		p.dedupCheck = make(chan result[struct{}])
		go runAttempt(ctx, func(ctx context.Context) (struct{}, error) {
			return struct{}{}, checkDeduplication(ctx, p.js, p.msg, p.startedAt)
		}, p.dedupCheck)
	}
}

// retryIfSafe handles the result of checkDeduplication, and sends the message again if the stream deduplicates.
func (p *publishCall) retryIfSafe(ctx context.Context, checkErr error) {
	p.dedupCheck = nil
	switch {
	case errors.Is(checkErr, errRetryUnsafe):
		p.retryUnsafe = true
	case checkErr != nil: // read the configuration again later
		p.retryTimer.Reset(responseTimeout(p.startedAt))
	case p.maySend():
		p.send(ctx)
	}
}

// send begins an attempt, and sets the retry timer in case the attempt gets no answer.
func (p *publishCall) send(ctx context.Context) {
	p.sent++
	p.inFlight++
	p.retryTimer.Reset(responseTimeout(p.startedAt))
	number := p.sent
	msg := &nats.Msg{Subject: p.msg.Subject, Data: p.msg.Data, Header: maps.Clone(p.msg.Header)}
	go runAttempt(ctx, func(ctx context.Context) (attempt, error) {
		ack, err := p.js.PublishMsg(ctx, msg, p.opts...)
		return attempt{number: number, ack: ack}, err
	}, p.results)
}

// handleFailure records a failed attempt, and schedules a retry if one can help. A rejection does not prove that the
// other attempts were rejected too: the server checks whether the stream is sealed, its limits and more before it
// checks the message ID.
func (p *publishCall) handleFailure(a attempt, err error) {
	p.inFlight--
	p.lastErrText = err.Error()
	switch {
	case hasCode(err, codeDuplicateInFlight): // an earlier attempt is being replicated
		p.retryTimer.Reset(responseTimeout(p.startedAt))
	case isFailover(err): // retryDelay is shorter than responseTimeout, the wait for an attempt without an answer
		p.maybeStored = p.maybeStored || !reachedNoLeader(err)
		p.retryTimer.Reset(retryDelay(p.startedAt))
	case p.permanentErr == nil:
		p.permanentErr = err
	case !errors.As(err, new(*jetstream.APIError)): // not a rejection by the stream
		p.maybeStored = true
	}
	// A replicated stream checks the message ID before the expected sequence. A conflict on the latest attempt thus
	// shows that no earlier attempt had been stored by then, so wait only briefly for the unanswered ones.
	conflict := hasCode(err, jetstream.JSErrCodeStreamWrongLastSequence) || hasCode(err, codeSubjectInFlight)
	if conflict && a.number == p.sent {
		p.giveUp = time.After(retryDelay(p.startedAt))
	}
}
