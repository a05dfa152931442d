package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
)

// This file compares an uploaded stream, message by message and consumer by consumer, with the
// contents that it should have.
//
// No client can change the stream meanwhile: it is fenced, and its consumers are paused. But the
// server does: messages expire, schedules fire, and sources add messages that evict older ones. So a
// message may be absent, but only if one of the stream's own rules explains it. For example, in a
// stream with max_msgs_per_subject, an absent message is accepted if its subject has received a
// message since the upload, but not if only other subjects have.
//
// The target is the cluster that received the upload. In the consumer checks, want is a consumer as it was uploaded,
// and got is what the target reports.

// An absenceReason is a legitimate reason for a message to be absent at the target. Its text is
// shown to the user.
type absenceReason string

const (
	absentExpired  absenceReason = "they have expired"
	absentEvicted  absenceReason = "newer ones have replaced them"
	absentConsumed absenceReason = "all their consumers are done with them"
)

// A comparison is one attempt to compare the stream at the target with its expected contents.
type comparison struct {
	*streamContents
	target          clusterClient
	index           consumerIndex            // of the uploaded consumers
	targetConsumers map[string]*consumerInfo // by name
	targetFeeds     consumerIndex            // the target's consumers through which other streams copy this one

	found  uint64                // expected messages that the target has
	absent map[absenceReason]int // number of absent messages, by reason
	// unexplained holds the absent messages, without payloads, for which a reason is yet to be
	// found.
	unexplained []entry
	// expected holds what each consumer must report at the target, given the messages that were
	// found.
	expected map[*consumerInfo]consumerCounts
}

// consumerCounts are lower limits for a consumer's num_pending, num_ack_pending and
// num_redelivered. failed counts the failed jobs: the messages that have exhausted max_deliver.
type consumerCounts struct{ undelivered, unacknowledged, failed int }

// differenceError returns an error that wraps errDiffers.
func differenceError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errDiffers, fmt.Sprintf(format, args...))
}

// run performs the comparison. An error that wraps errDiffers is permanent; others may go away as
// the target settles. progress receives the number of bytes read.
func (a *comparison) run(ctx context.Context, progress func(int64)) error {
	// A cluster assigns the consumers of a restored stream one by one, so wait for them.
	err := retryFor(ctx, rejectionGrace, func() error { return a.loadTargetConsumers(ctx) })
	if err != nil {
		return differenceError("%v", err)
	}
	if err := a.compareMessages(ctx, progress); err != nil {
		return err
	}
	consumerErr := a.compareConsumers()
	// The stream and its consumers may have advanced during the scan. Only their state after the
	// scan can explain every message that it missed.
	current, err := getStreamWithRetry(ctx, a.target.Client, a.config.Name)
	if err != nil {
		return err
	}
	if err := a.loadTargetConsumers(ctx); err != nil {
		return err
	}
	if current.State.Last < a.state.Last {
		return differenceError("it ends at %d instead of %d", current.State.Last, a.state.Last)
	}
	for _, e := range a.unexplained {
		why, err := a.explainAbsence(ctx, e, current.State)
		if err != nil {
			return err
		}
		a.absent[why]++
	}
	return consumerErr
}

// loadTargetConsumers refreshes a.targetConsumers, and fails if a required consumer is missing.
func (a *comparison) loadTargetConsumers(ctx context.Context) error {
	consumers, err := listConsumerInfos(ctx, a.target.Client, a.config.Name)
	a.targetConsumers = byName(consumers)
	a.targetFeeds = newConsumerIndex(slices.DeleteFunc(consumers, func(c *consumerInfo) bool { return !c.feedsStream() }))
	for _, c := range a.consumers {
		if err == nil && a.targetConsumers[c.Name] == nil && !a.mayBeAbsent(c) {
			err = fmt.Errorf("consumer %s is missing", c.Name)
		}
	}
	return err
}

// mayBeAbsent reports whether the target may lack the consumer: its inactive threshold may have passed, or it is not
// transferable, because it belongs to a watcher, mirror or source that recreates it.
func (a *comparison) mayBeAbsent(c *consumerInfo) bool {
	threshold := c.config.InactiveThreshold
	if c.config.Durable == "" { // the server gives an ephemeral consumer a default threshold
		threshold = cmp.Or(threshold, server.JsDeleteWaitTimeDefault)
	}
	if !c.transferable() {
		return true
	}
	if threshold <= 0 || time.Since(a.collectedAt) <= threshold {
		return false
	}
	// A move pauses the consumers, and a server that supports pauses does not delete a paused consumer as inactive.
	keptByPause := c.pausedByMove() && a.target.versionAtLeast(versionConsumerPause)
	return !keptByPause
}

// compareMessages walks through the expected messages and the target's messages together, in
// sequence order. It fails at the first message that differs, and records the absent ones.
func (a *comparison) compareMessages(ctx context.Context, progress func(int64)) error {
	var readErr error
	// The upload rewrites some TTL and source headers, so expect the messages in that form.
	next, stop := iter.Pull(func(yield func(entry) bool) {
		readErr = a.forEachRewritten(ctx, func(e entry) error {
			if !yield(e) {
				return io.ErrClosedPipe // only ends the iteration
			}
			return nil
		})
	})
	defer stop()
	want, more := next()
	recordAbsentBefore := func(seq uint64) {
		for ; more && want.Sequence < seq; want, more = next() {
			if want.expired(time.Now().Add(clockSlack), a.config) {
				a.absent[absentExpired]++
			} else {
				headers := slices.Clone(want.content[:want.HeaderSize])
				a.unexplained = append(a.unexplained, entry{Header: want.Header, content: headers})
			}
		}
	}
	// Read the stream from the target, without keeping a local copy.
	err := new(spool).scan(ctx, a.target, a.config.Name, progress, func(got entry) error {
		recordAbsentBefore(got.Sequence)
		got.PayloadSize = want.PayloadSize // not always set; the contents are compared below
		switch {
		case got.Sequence > a.state.Last && a.alreadySourced(got):
			return differenceError("message %d was sourced from its origin a second time", got.Sequence)
		case got.Sequence > a.state.Last: // stored since the upload
			return nil
		case !more || got.Header != want.Header || !bytes.Equal(got.content, want.content):
			return differenceError("message %d does not match the original", got.Sequence)
		}
		a.countMatch(got)
		want, more = next()
		return nil
	})
	if err == nil {
		recordAbsentBefore(a.state.Last + 1)
	}
	return cmp.Or(readErr, err)
}

// alreadySourced reports whether e was sourced from an origin at or below the position that the
// source had already reached. A new message for which this is true is a duplicate.
func (c *streamContents) alreadySourced(e entry) bool {
	s, position := c.sourceOf(e)
	return s != nil && position <= s.position
}

// countMatch records that the target has e, and adds e to the counts expected of each consumer.
func (a *comparison) countMatch(e entry) {
	a.found++
	// A message that is about to expire may already be gone on the consumer leader's node.
	if len(a.consumers) == 0 || e.expired(time.Now().Add(clockSlack), a.config) {
		return
	}
	for _, want := range a.index.selecting(e.Name) {
		got := a.targetConsumers[want.Name]
		counts := a.expected[want]
		switch {
		case got == nil:
		case containsSeq(want.failedJobs, e):
			counts.failed++
		case !want.needsMessage(e): // neither pending nor still to be delivered
		case e.Sequence > got.Delivered.Stream:
			counts.undelivered++
		// With max_deliver 1, a pending message has used up its only delivery.
		case want.config.MaxDeliver != 1 || !containsSeq(want.pending, e):
			counts.unacknowledged++
		}
		a.expected[want] = counts
	}
}

// compareConsumers checks the position and counts of each consumer that the fence covers.
// It also fails for a consumer whose leader has not received the messages yet, so its
// errors do not wrap errDiffers.
func (a *comparison) compareConsumers() (err error) {
	for _, want := range a.consumers {
		got := a.targetConsumers[want.Name]
		counts := a.expected[want]
		var problem string
		switch {
		case got == nil, !got.transferable(), got.feedsStream(): // a watcher, mirror or source may have moved it
			continue
		case got.Delivered.Stream < want.Delivered.Stream:
			problem = fmt.Sprintf("is at %d instead of %d", got.Delivered.Stream, want.Delivered.Stream)
		case got.NumAckPending < counts.unacknowledged:
			problem = fmt.Sprintf("would skip %s", english.Plural(counts.unacknowledged-got.NumAckPending, "message", ""))
		case got.NumRedelivered < counts.failed && want.config.MaxDeliver != 1:
			problem = fmt.Sprintf("keeps %d of its %s", got.NumRedelivered, english.Plural(counts.failed, "failed job", ""))
		// A last_per_subject consumer leaves out replaced messages, which counts.undelivered includes.
		case int(got.NumPending) < counts.undelivered && want.config.DeliverPolicy != server.DeliverLastPerSubject:
			problem = fmt.Sprintf("sees %d of its %s", got.NumPending, english.Plural(counts.undelivered, "message", ""))
		default:
			continue
		}
		err = errors.Join(err, fmt.Errorf("consumer %s %s", want.Name, problem))
	}
	return err
}

// explainAbsence returns the reason why the target lacks e, or an error that wraps errDiffers if
// there is none. current is the stream's state at the target after the scan.
func (a *comparison) explainAbsence(ctx context.Context, e entry, current state) (absenceReason, error) {
	c := a.config
	if c.Retention != "limits" && a.wasConsumed(e) {
		return absentConsumed, nil
	}
	// Eviction is only an explanation if the stream has stored new messages since the upload.
	if current.Last > a.state.Last && c.evicts() {
		// Only the server can have stored those messages, and it never rolls up a whole stream by itself. A sourced
		// message can.
		dropsOldest := c.MaxMsgs > 0 || c.MaxBytes > 0 || c.AllowRollup && len(c.allOrigins()) > 0
		evictedAsOldest := e.Sequence < current.First && dropsOldest
		if evictedAsOldest || e.isDueSchedule() {
			return absentEvicted, nil
		}
		subject := e.Name
		newer, err := getMessage(ctx, a.target.Client, c.Name, fields{"last_by_subj": subject})
		if err != nil {
			return absentEvicted, err
		}
		if newer.Sequence > a.state.Last && (c.MaxMsgsPer > 0 || c.AllowRollup) {
			return absentEvicted, nil
		}
	}
	return "", differenceError("message %d is missing", e.Sequence)
}

// wasConsumed reports whether work queue or interest retention allows the target to remove e. No
// consumer may still need e or hold it as a failed job, except for a feed, which the fence does not
// pause. A work queue also keeps a message until some consumer has received it, whereas an interest
// stream does not.
func (a *comparison) wasConsumed(e entry) bool {
	selecting := a.index.selecting(e.Name)
	for _, want := range selecting {
		covered := a.targetConsumers[want.Name] != nil && want.transferable() && !want.feedsStream()
		if covered && (want.needsMessage(e) || containsSeq(want.failedJobs, e)) {
			return false
		}
	}
	taken := func(c *consumerInfo) bool { return !c.needsMessage(e) }
	return a.config.Retention == "interest" || slices.ContainsFunc(selecting, taken) ||
		slices.ContainsFunc(selecting, (*consumerInfo).feedsStream) ||
		slices.ContainsFunc(a.targetFeeds.selecting(e.Name), taken)
}
