package ledger

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which of a stream's existing messages a new consumer must deliver. The server
// applies the deliver policy at an unknown moment. With the policies last and last_per_subject, a
// message is therefore required only if no newer message can have superseded it by then.

// beginsWith reports whether the deliver policy includes an entry, regardless of when the consumer
// chose its start. The caller must check the filters, opt_start_seq and opt_start_time.
func (c *Consumer) beginsWith(e *Entry) bool {
	s, cfg := c.Stream, c.Configs.Latest()
	switch cfg.DeliverPolicy {
	case semantics.DeliverAll, semantics.DeliverBySequence:
		return true
	case semantics.DeliverByTime:
		return s.trouble.Clocks.To == 0
	case semantics.DeliverLast, semantics.DeliverLastPerSubject:
		edited := c.Configs.Ever(since(later(c.created, 1)), func(other *consumerConfig) bool {
			return !slices.Equal(other.Subjects(), cfg.Subjects())
		})
		placed := e.Subject != "" && e.unseenAfter == 0 && s.hasKnownPosition(e) && e.Epoch == len(s.resets())
		return placed && !edited && !c.backlog.Supersedes(e.Seq, e.Subject)
	}
	return false
}

// findBacklog collects the messages of the last incarnation that may have existed when the consumer
// chose its start sequence.
func (c *Consumer) findBacklog() {
	cfg := c.Configs.Latest()
	if cfg.DeliverPolicy != semantics.DeliverLast && cfg.DeliverPolicy != semantics.DeliverLastPerSubject {
		return
	}
	c.backlog = semantics.NewBacklog(cfg)
	by, epoch := c.choseStartBy(), len(c.Stream.resets())
	for _, e := range c.Stream.Entries {
		if e.From <= by && e.Epoch == epoch && cfg.MaySelect(e.Subject) {
			c.backlog.Add(e.Seq, e.Subject)
		}
	}
}

// choseStartBy returns the time by which the consumer had certainly chosen its start sequence. The
// result is forever if the creation time is unknown, or if a later fault may have made the consumer
// choose again.
func (c *Consumer) choseStartBy() int64 {
	s, created := c.Stream, max(c.created, c.Renewed)
	laterFault := slices.ContainsFunc(s.faults, func(f history.FaultRun) bool { return f.Until() > created })
	if created == 0 || laterFault || len(s.trouble.From(created)) > 1 {
		return forever
	}
	return created
}
