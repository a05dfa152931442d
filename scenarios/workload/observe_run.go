package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/sut/base/await"
)

// This file has the lookups and probes that an observer, the test client that watches one stream, performs during and
// after the run. o.Use.Name is the stream's name on the server, and o.Target its name in the run's history.
//
// A stream may remove messages legitimately, so the observer records what it held over time, for the checkers to
// examine after the run. An inventory lists all its sequences. A lookup asks for the first message at or after a
// sequence. A probe is a publish that the stream rejects, which shows that it listens on the subject. A stream is
// shared if it has clients that the run's history does not record, such as a user's application.

const (
	observeInterval = 500 * time.Millisecond
	// maxWatchedTTL is the longest max_age or TTL whose expiry the observers wait for.
	maxWatchedTTL = time.Minute
	// probeToken replaces the wildcards in a probe's subject. It is also the probe's Nats-Expected-Stream.
	probeToken = "chaos-probe"
)

// An expiry is the sequence of a message and the time at which the message is due to expire.
type expiry struct {
	seq uint64
	at  int64 // nanoseconds since the run began
}

// sampleStream samples the stream until ctx ends, unless the observer only records the stream's configuration and state
// (DescribeOnly). It takes inventories, looks up the oldest message and a random short-lived one, and probes the
// stream's subjects after each operator action on the stream. For a mirror or sourcing stream, it also records the last
// message and samples gaps. It does not probe a shared stream, because the user's application might receive the probes.
func (o *observer) sampleStream(ctx context.Context) {
	var unanswered []string // subjects that must be probed again
	rng := o.c.RandFor("lookups of " + o.Target)
	seenChanges := 0
	for !o.DescribeOnly && await.Sleep(ctx, observeInterval) {
		changes := o.scanHistory()
		removesMessages := o.removesOldMessages()
		hasOrigins := len(o.Use.Origins) > 0 // the stream mirrors or sources other streams of the run
		needsSample := changes != seenChanges || o.mayHideLoss() || hasOrigins || len(unanswered) > 0
		if !needsSample {
			continue
		}
		if err := o.connect(ctx); err != nil {
			continue
		}
		o.takeInventory(ctx)
		if changes != seenChanges {
			info, err := o.info(ctx)
			if err != nil {
				continue
			}
			o.config = info.Config
			seenChanges = changes
			if !o.Use.Shared {
				unanswered = probeSubjects(o.config)
			}
		}
		unanswered = o.probe(ctx, unanswered)
		if n := len(o.expiries); n > 0 {
			o.lookup(ctx, o.expiries[rng.IntN(n)].seq)
		}
		if removesMessages {
			o.lookupOldest(ctx)
		}
		if hasOrigins && removesMessages && o.serverTerminated { // serverTerminated: a fault has ended a server process
			o.sampleGap(ctx, rng)
		}
		if hasOrigins {
			o.recordLastMessage(ctx)
		}
	}
}

// removesOldMessages reports whether expiry, or a size limit of a stream that is not shared, is expected to remove
// messages during the run. Unlike mayHideLoss, it ignores removals that are merely possible.
func (o *observer) removesOldMessages() bool {
	hasSizeLimit := max(o.config.MaxMsgs, o.config.MaxBytes, o.config.MaxMsgsPerSubject) > 0
	return len(o.expiries) > 0 || o.expiresSoon() || hasSizeLimit && !o.Use.Shared
}

// mayHideLoss reports whether messages can legitimately leave the stream, which could hide an earlier loss. Other
// streams need no sampling, because the final read-back reveals every loss.
func (o *observer) mayHideLoss() bool {
	c := o.config
	limited := max(c.MaxMsgs, c.MaxBytes, c.MaxMsgsPerSubject, int64(c.MaxAge)) > 0
	consumed := c.Retention != jetstream.LimitsPolicy
	// Operated means that a step of the plan, such as a purge, acts on the stream.
	return limited || consumed || c.AllowMsgTTL || c.AllowRollup || o.Operated || o.Use.Shared
}

// takeInventory records which sequences the stream holds, at most once per inventory.Interval.
func (o *observer) takeInventory(ctx context.Context) {
	if !o.DescribeOnly && time.Since(o.lastInventoryAt) >= inventory.Interval {
		o.lastInventoryAt = time.Now()
		inventory.Take(ctx, o.c.JS, o.c.env.Recorder, o.Use.Name, o.Target)
	}
}

// expiresSoon reports whether messages from the start of the run reach max_age within maxWatchedTTL, or already have.
func (o *observer) expiresSoon() bool {
	return o.config.MaxAge > 0 && o.config.MaxAge <= time.Duration(o.c.env.Recorder.Now())+maxWatchedTTL
}

// sampleGap picks a random gap in the sequences of a mirror or sourcing stream, and records the messages on both
// sides of it. Publish acks carry only the origin's sequences, so these two messages are needed to tell which
// messages the gap stands for.
func (o *observer) sampleGap(ctx context.Context, rng *rand.Rand) {
	reqCtx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	s, err := o.c.JS.Stream(reqCtx, o.Use.Name)
	if err != nil || s.CachedInfo().State.NumDeleted == 0 || s.CachedInfo().State.NumDeleted > inventory.MaxDeleted {
		return
	}
	info, err := s.Info(reqCtx, jetstream.WithDeletedDetails(true))
	if err != nil || len(info.State.Deleted) == 0 {
		return
	}
	deleted := info.State.Deleted
	i := rng.IntN(len(deleted))
	for i > 0 && deleted[i-1] == deleted[i]-1 { // go to the start of the gap
		i--
	}
	if before, err := o.c.get(reqCtx, o.Use.Name, msgGet{Seq: deleted[i] - 1}); err == nil {
		// In a Lookup, Prev is the sequence to search from, and After is the value of the message just before it.
		o.read(ctx, &history.Op{Kind: history.Lookup, Target: o.Target, Prev: deleted[i],
			After: o.c.historyValue(before.header(), before.Data)}, msgGet{Seq: deleted[i], Next: ">"})
	}
}

// recordLastMessage records the last message of a mirror or sourcing stream, which shows how far it had caught up.
func (o *observer) recordLastMessage(ctx context.Context) {
	o.read(ctx, &history.Op{Kind: history.Get, Target: o.Target, Key: ">"}, msgGet{LastBy: ">"})
}

// scanHistory updates o.expiries and o.serverTerminated from the history. It returns the number of operator actions
// that have changed the stream so far.
func (o *observer) scanHistory() (changes int) {
	o.c.env.Recorder.Last(func(h *history.History) {
		for _, op := range h.Ops[o.scannedOps:] {
			shortLived := op.TTL > 0 && op.TTL <= int64(maxWatchedTTL)
			if op.Target == o.Target && op.Outcome == history.OK && shortLived {
				o.expiries = append(o.expiries, expiry{seq: op.Seq, at: op.Complete + op.TTL})
			}
		}
		o.scannedOps = len(h.Ops)
		o.serverTerminated = o.serverTerminated || slices.ContainsFunc(history.Faults(h), func(f history.FaultRun) bool {
			return f.Traits.Has(history.FaultEndsProcess)
		})
		for _, c := range history.Changes(h) {
			if c.Stream == o.Use.Name && c.Consumer == "" {
				changes++
			}
		}
	})
	return changes
}

// lookup records the first message at or after the sequence from. It returns that message's sequence, or 0 if there
// is no such message, and whether the stream leader responded.
func (o *observer) lookup(ctx context.Context, from uint64) (seq uint64, answered bool) {
	op := history.Op{Kind: history.Lookup, Target: o.Target, Prev: from}
	outcome := o.read(ctx, &op, msgGet{Seq: from, Next: ">"})
	return op.Seq, outcome == history.OK
}

func (o *observer) lookupOldest(ctx context.Context) { o.lookup(ctx, 1) }

// read gets a message from the stream leader and records the request as op. "No message found" counts as success.
func (o *observer) read(ctx context.Context, op *history.Op, req msgGet) history.Outcome {
	return o.c.Do(ctx, op, opTimeout, func(ctx context.Context) error {
		m, err := o.c.get(ctx, o.Use.Name, req)
		if errors.Is(err, errNoMessage) {
			return nil
		}
		if err != nil {
			return err
		}
		op.Seq, op.Value = m.Seq, o.c.historyValue(m.header(), m.Data)
		return nil
	})
}

// awaitExpiry keeps recording lookups until the last short-lived message has expired or is overdue.
func (o *observer) awaitExpiry(ctx context.Context) error {
	info, err := o.info(ctx)
	if err != nil || o.DescribeOnly {
		return err
	}
	o.scanHistory()
	now := o.c.env.Recorder.Now()
	var last expiry
	switch maxAge := info.Config.MaxAge; {
	case maxAge > 0 && maxAge <= maxWatchedTTL:
		last = expiry{seq: info.State.LastSeq, at: now + int64(maxAge)}
	case len(o.expiries) > 0:
		last = slices.MaxFunc(o.expiries, func(a, b expiry) int { return int(a.at/1e6 - b.at/1e6) }) // in milliseconds
	default:
		return nil
	}
	deadline := max(now, last.at) + int64(check.ExpiryGrace+2*observeInterval)
	for o.c.env.Recorder.Now() < deadline {
		o.lookupOldest(ctx)
		seq, answered := o.lookup(ctx, last.seq)
		gone := answered && seq != last.seq
		if gone || !await.Sleep(ctx, observeInterval) {
			break
		}
	}
	return nil
}

// probeSubjects returns one literal subject for each of the stream's subjects. It returns nil for a no_ack stream,
// which would not respond to probes.
func probeSubjects(cfg jetstream.StreamConfig) (subjects []string) {
	if cfg.NoAck {
		return nil
	}
	for _, s := range cfg.Subjects {
		subjects = append(subjects, subject.FillWildcards(s, probeToken))
	}
	return subjects
}

// probeAll probes the stream's subjects until the stream has responded on all of them, or for twice as long as the
// checker allows.
func (o *observer) probeAll(ctx context.Context) error {
	info, err := o.info(ctx)
	if err != nil || o.DescribeOnly {
		return err
	}
	unanswered := o.probe(ctx, probeSubjects(info.Config))
	for end := time.Now().Add(2 * check.ProbePatience); len(unanswered) > 0 && time.Now().Before(end); {
		if !await.Sleep(ctx, observeInterval) {
			return ctx.Err()
		}
		unanswered = o.probe(ctx, unanswered)
	}
	return nil
}

// probe publishes an empty message to each subject, and returns the subjects on which the stream did not respond.
// The message's Nats-Expected-Stream header names another stream, so the stream rejects it and stores nothing.
func (o *observer) probe(ctx context.Context, subjects []string) []string {
	return slices.DeleteFunc(subjects, func(s string) bool {
		op := history.Op{Kind: history.Probe, Target: o.Target, Key: s}
		return o.c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return o.sendProbe(ctx, s) }) == history.OK
	})
}

// sendProbe sends one probe, and returns nil if the response came from the observed stream.
func (o *observer) sendProbe(ctx context.Context, to string) error {
	o.c.AllowDenial(to) // a permission violation for a probe is not recorded as a refusal
	m, err := o.c.nc.RequestMsgWithContext(ctx,
		&nats.Msg{Subject: to, Header: nats.Header{jetstream.ExpectedStreamHeader: {probeToken}}})
	if err != nil {
		if denied := permissionViolation(o.c.nc, to); denied != nil {
			return denied
		}
		return err
	}
	var ack struct {
		Stream string `json:"stream"`
	}
	if json.Unmarshal(m.Data, &ack) != nil || ack.Stream != o.Use.Name {
		return fmt.Errorf("the answer is not from %s", o.Use.Name)
	}
	return nil
}
