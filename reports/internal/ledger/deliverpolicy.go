package ledger

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which of a stream's existing messages a new consumer must deliver. The server
// applies the deliver policy at an unknown moment. With the policies last and last_per_subject, a
// message is therefore required only if no newer message can have superseded it by then.
//
// An [Entry] is one message of the stream. Deleting a stream or rolling it back resets its sequences, so only messages
// of the last incarnation, the stream's lifetime since the last reset, are considered for those policies.

// policyIncludes reports whether the deliver policy includes an entry, regardless of when the consumer
// chose its start. The caller must check the filters, opt_start_seq and opt_start_time.
func (c *Consumer) policyIncludes(e *Entry) bool {
	s := c.Stream
	cfg := c.Configs.Latest()
	switch cfg.DeliverPolicy {
	case semantics.DeliverAll, semantics.DeliverBySequence:
		return true
	case semantics.DeliverByTime:
		return !s.unstable.HasClockFault() // a wrong clock gives messages wrong timestamps
	case semantics.DeliverLast, semantics.DeliverLastPerSubject:
		// If the filters may have changed after the creation, it is unknown which message was the last to match.
		edited := c.Configs.Ever(since(saturatingAdd(c.createdBefore, 1)), func(other *consumerConfig) bool {
			return !slices.Equal(other.Subjects(), cfg.Subjects())
		})
		// To know that e is the last, we need its subject and position, and every message after it.
		placed := e.Subject != "" && e.laterUnseenCount == 0 && s.hasKnownPosition(e) && e.Incarnation == s.lastIncarnation()
		return placed && !edited && !c.backlog.Supersedes(e.Seq, e.Subject)
	}
	return false // the policy "new" includes no existing message
}

// findBacklog collects the messages of the last incarnation that may have existed when the consumer
// chose its start sequence.
func (c *Consumer) findBacklog() {
	cfg := c.Configs.Latest()
	if cfg.DeliverPolicy != semantics.DeliverLast && cfg.DeliverPolicy != semantics.DeliverLastPerSubject {
		return
	}
	c.backlog = semantics.NewBacklog(cfg)
	choseStartBy := c.choseStartBy()
	lastIncarnation := c.Stream.lastIncarnation()
	for _, e := range c.Stream.Entries {
		if e.Stored.From <= choseStartBy && e.Incarnation == lastIncarnation && cfg.MaySelect(e.Subject) {
			c.backlog.Add(e.Seq, e.Subject)
		}
	}
}

// choseStartBy returns the time by which the consumer had certainly chosen its start sequence. The
// result is forever if the creation time is unknown, or if a later fault may have made the consumer
// choose again.
func (c *Consumer) choseStartBy() int64 {
	s := c.Stream
	// A reader recreates an expired ephemeral consumer at RenewedAt. Both times are 0 if there is no such event.
	created := max(c.createdBefore, c.RenewedAt)
	laterFault := slices.ContainsFunc(s.faults, func(f history.FaultRun) bool { return f.Until() > created })
	// An unstable period is the time around a fault or an election.
	severalUnstablePeriods := len(s.unstable.From(created)) > 1
	if created == 0 || laterFault || severalUnstablePeriods {
		return forever
	}
	return created
}
