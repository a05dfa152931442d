package backup

import (
	"context"
	"slices"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
)

// This file works out which messages are failed jobs.
//
// A failed job is a message that has exhausted a consumer's max_deliver. A work queue or interest
// stream keeps it only while the consumer has a redelivery count for it, so the target would drop
// the message unless that count is uploaded too. But a cluster reports only how many counts a
// consumer has (num_redelivered), not which messages they belong to.
//
// So we infer them. If the stream still has a message that a consumer has moved past, and no other
// consumer accounts for it, it must be a failed job. For example, a stream holds messages 1 to 4,
// consumer A has moved past all of them, and consumer B still needs 3 and 4. Then 1 and 2 are
// failed jobs of A. If A reports two counts, that is all. If it reports three, 3 and 4 are both
// treated as failed jobs, because keeping a message too long is better than losing it.

// unknownCount stands in for num_redelivered if the backup did not record it.
const unknownCount = -1

// findFailedJobs sets the failedJobs of each consumer. In case of doubt it includes a message, and
// adds a note for the user.
func (c *streamContents) findFailedJobs(ctx context.Context) error {
	candidates := slices.DeleteFunc(slices.Clone(c.consumers),
		func(consumer *consumerInfo) bool { return !consumer.canHaveFailedJobs() })
	// With limits retention, consumers do not decide which messages stay.
	if c.config.Retention == "limits" || len(candidates) == 0 {
		return nil
	}
	// ambiguous holds the possible failed jobs whose presence another consumer also accounts for.
	ambiguous := map[*consumerInfo][]uint64{}
	index := newConsumerIndex(c.consumers)
	err := c.forEachStored(ctx, func(e entry) error {
		attribute(e, index.selecting(e.Name), ambiguous)
		return nil
	})
	for _, consumer := range candidates {
		allFound := consumer.NumRedelivered > 0 && len(consumer.failedJobs) >= consumer.NumRedelivered
		if more := ambiguous[consumer]; len(more) > 0 && !allFound {
			consumer.failedJobs = slices.Sorted(slices.Values(append(consumer.failedJobs, more...)))
			c.note("%s may stay after the last ack: %s of consumer %s", english.Plural(len(more), "message", ""),
				english.PluralWord(len(more), "it may be a failed job", "they may be failed jobs"), consumer.Name)
		}
		// A replica of an interest stream that has caught up removes all messages below the consumers' ack floors,
		// which would include the failed jobs.
		if c.config.Retention == "interest" {
			consumer.lowerAckFloor()
		}
	}
	return err
}

// attribute adds the message e to the failedJobs of each consumer for which it must be a failed job, and to ambiguous
// for each consumer for which it only may be. consumers lists the consumers that select e.
func attribute(e entry, consumers []*consumerInfo, ambiguous map[*consumerInfo][]uint64) {
	// holder is the consumer to which e is attributed if nothing else explains it: one that has
	// moved past e, and preferably one that may have given up on it.
	var holder *consumerInfo
	for _, consumer := range consumers {
		if consumer.canHaveFailedJobs() && !consumer.needsMessage(e) && (holder == nil || consumer.mayHaveFailed(e)) {
			holder = consumer
		}
	}
	keptForOther := slices.ContainsFunc(consumers, func(other *consumerInfo) bool {
		return other != holder && (other.needsMessage(e) || other.mayHaveFailed(e))
	})
	for _, consumer := range consumers {
		if !consumer.canHaveFailedJobs() {
			continue
		}
		listedBySnapshot := consumer.mayHaveFailed(e) && consumer.redeliveredSeqs != nil
		onlyExplanation := consumer == holder && !keptForOther
		if listedBySnapshot || onlyExplanation {
			consumer.failedJobs = append(consumer.failedJobs, e.Sequence)
		} else if consumer.mayHaveFailed(e) {
			ambiguous[consumer] = append(ambiguous[consumer], e.Sequence)
		}
	}
}

// canHaveFailedJobs reports whether the consumer uses acks, and either has max_deliver or may have
// redelivery counts left from a time when it did.
func (c *consumerInfo) canHaveFailedJobs() bool {
	return (c.config.AckPolicy == server.AckExplicit || c.config.AckPolicy == server.AckAll) &&
		(c.config.MaxDeliver > 0 || c.NumRedelivered != 0)
}

// mayHaveFailed reports whether there is evidence that e, which the consumer selects, is one of its failed jobs.
func (c *consumerInfo) mayHaveFailed(e entry) bool {
	if c.redeliveredSeqs != nil { // the snapshot reliably lists the messages with a redelivery count
		return containsSeq(c.redeliveredSeqs, e) && !c.needsMessage(e)
	}
	// With max_deliver 1, nats-server always reports num_redelivered as 0.
	mayHaveGivenUp := c.config.MaxDeliver > 0 && (c.NumRedelivered != 0 || c.config.MaxDeliver == 1)
	return c.canHaveFailedJobs() && mayHaveGivenUp && !c.needsMessage(e)
}

// lowerAckFloor moves the ack floor below the first failed job. This does not redeliver the failed
// jobs, because they are not pending.
func (c *consumerInfo) lowerAckFloor() {
	if len(c.failedJobs) > 0 {
		c.AckFloor.Stream = min(c.AckFloor.Stream, c.failedJobs[0]-1)
	}
}

func containsSeq(sorted []uint64, e entry) bool {
	_, found := slices.BinarySearch(sorted, e.Sequence)
	return found
}
