package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// CodeExpiredLate is a message that outlived max_age or its TTL.
const CodeExpiredLate = "expired-late"

// ExpiryGrace is how long an expired message may stay in its stream, without a fault.
const ExpiryGrace = 10 * time.Second

// RemovalGrace is how long a message may stay in its stream after its last ack.
const RemovalGrace = 2 * time.Second

const (
	promiseAge = "NATS (JetStream documentation, streams): a message is removed when max_age or its own TTL is over, " +
		"and not before."
	promiseConsumed = "NATS (JetStream documentation, retention policies): a work queue removes a message at its ack. " +
		"An interest stream removes it once every consumer that selects it has acknowledged it."
	promiseSize = "NATS (JetStream documentation, streams): a stream holds at most max_msgs messages, max_bytes bytes " +
		"and max_msgs_per_subject messages of each subject."
)

// Retention demands that a stream removes what its configuration and operator actions tell it to
// remove, and that messages expire on time. [StreamAccounting] demands that it keeps the rest.
type Retention struct {
	Target string `json:"target"` // the stream
}

// Name implements Checker.
func (Retention) Name() string { return "retention" }

// removal is a reason for which an entry must be gone at the end.
type removal struct {
	*violation
	due func(e *entry) bool
}

func (s *streamModel) removals() []removal {
	return []removal{
		{newViolation(CodeCameBack, promiseDeleted, "messages are in %s although it was deleted after them", s.target),
			s.deleted},
		{newViolation(CodeNotRemoved, promisePurge, "messages are in %s although they were purged", s.target), s.purged},
		{newViolation(CodeNotRemoved, promiseConsumed, "messages are in %s although its consumers are done with them",
			s.target), s.consumed},
		{newViolation(CodeExpiredLate, promiseAge, "messages were in %s more than %v after they had expired", s.target,
			ExpiryGrace), func(e *entry) bool { return s.overdue(e, s.last.event.At) }},
	}
}

func (c Retention) judge(h *history.History) (judgement, error) {
	s, err := modelOf(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	var j judgement
	removals, removed := s.removals(), 0
	for _, e := range s.entries {
		i := slices.IndexFunc(removals, func(r removal) bool { return e.seq != 0 && r.due(e) })
		switch {
		case i >= 0 && e.present:
			removals[i].add(e.place(), "%q (%s) is still at sequence %d", e.value, e.subject, e.seq)
		case e.sure && !e.present && (i >= 0 || e.kept <= s.rb.drain.At):
			removed++
		}
	}
	for _, r := range removals {
		if r.count > 0 || r.code != CodeNotRemoved { // two share that code, and so its figure
			j.broken = append(j.broken, r.violation)
		}
	}
	early, timed := s.judgeLookups(removals[len(removals)-1].violation)
	j.broken = append(j.broken, early, s.judgeLimits())
	j.figures = []Figure{count("removed", removed), count("items", len(s.rb.items)), count("lookups", timed)}
	j.pass = fmt.Sprintf("%s has removed %d messages and holds %d: none that a limit, an ack or an operator action "+
		"should have removed.", c.Target, removed, len(s.rb.items))
	if timed > 0 {
		j.pass += fmt.Sprintf(" %d lookups found no message that expired early or late.", timed)
	}
	if limit := s.configs.latest().MaxMsgs; removed+timed == 0 && (limit <= 0 || int64(len(s.rb.items)) < limit) {
		j.doubt = inconclusive(CodeNotPromised, "What %s removes: no limit, no age and no ack of a test client made a "+
			"message due in this run.", c.Target)
	}
	return j, nil
}

// deleted reports whether an entry was in the stream when that was deleted, and no backup brought
// it back.
func (s *streamModel) deleted(e *entry) bool {
	restored := slices.ContainsFunc(s.changes, func(c history.Change) bool {
		unsure := s.effect(c).To > c.To+changeSpreads // a fault may have cost the answer that has LastSeq
		return c.Kind == history.ChangeRestored && c.To >= e.From && (unsure || e.seq <= c.LastSeq)
	})
	return e.link == nil && e.once && !restored && slices.ContainsFunc(s.changes, func(c history.Change) bool {
		return c.Kind == history.ChangeDeleted && c.Seen && e.To < c.From
	})
}

func (s *streamModel) purged(e *entry) bool {
	for _, c := range slices.Backward(s.changes) {
		if c.Kind == history.ChangeDeleted {
			break
		}
		if c.Seen && e.seq <= c.SureSeq && e.subject != "" && c.Removes(e.seq, e.subject) && e.epoch == len(s.resets()) {
			return true
		}
	}
	return false
}

// consumed reports whether every consumer that may hold an entry was done with it well before the
// stream was read back.
func (s *streamModel) consumed(e *entry) bool {
	during, by := since(e.From), s.rb.drain.At-int64(RemovalGrace)
	retention := s.configs.latest().Retention
	if !s.configs.always(during, func(c *streamConfig) bool { return c.Consumes() && c.Retention == retention }) {
		return false
	}
	acked, held := false, s.Shared || e.To > by || s.copiedAway(e.subject)
	for _, c := range s.consumers {
		done := c.read && c.done(e) <= by
		acked = acked || done && c.wants(e, c.done(e))
		// The deletion of a consumer releases its messages. An edit of its filters need not.
		held = held || !done && c.state != nil && c.mayWant(e.subject, during)
	}
	return retention == workQueue && acked || retention == interest && !held
}

// overdue reports whether an entry must have expired by a time.
func (s *streamModel) overdue(e *entry, at int64) bool {
	grace := Span{at - int64(ExpiryGrace), at}
	if s.clocks.To > 0 && at >= s.clocks.From || s.troubled(grace) { // a wrong timestamp holds up later messages too
		return false
	}
	return s.configs.always(grace, func(c *streamConfig) bool {
		_, most := life(c, e.ttl)
		ownTTL := e.op == nil && c.AllowTTL // the record does not have it
		return !ownTTL && later(e.To, most) < grace.From
	})
}

// judgeLookups judges what clients found while messages expired. It counts the lookups that it
// could judge: during a fault a deposed leader may answer.
func (s *streamModel) judgeLookups(late *violation) (early *violation, judged int) {
	early = newViolation(CodeExpiredEarly, promiseAge, "messages were gone from %s before max_age or their TTL was over",
		s.target)
	placed := without(s.entries, func(e *entry) bool { return e.seq == 0 })
	slices.SortStableFunc(placed, func(a, b *entry) int { return cmp.Compare(a.seq, b.seq) })
	blamed := map[*entry]bool{}
	for op := range operations(s.h, s.target, history.Lookup) {
		if op.Outcome != history.OK || s.troubled(Span{op.Invoke, op.Complete}) {
			continue
		}
		judged++
		if e := s.bySeq[placement{op.Value, op.Seq}]; e != nil && !blamed[e] && s.overdue(e, op.Invoke) {
			blamed[e] = true
			late.add(atOps(op), "%q was at sequence %d when it was %.1f s old", e.value, e.seq, seconds(op.Invoke-e.To))
		}
		for _, e := range placed[sort.Search(len(placed), func(i int) bool { return placed[i].seq >= op.Prev }):] {
			if op.Seq != 0 && e.seq >= op.Seq {
				break
			}
			if !blamed[e] && s.young(e, op) {
				blamed[e] = true
				early.add(atOps(op), "%q was gone from sequence %d when it was at most %.1f s old", e.value, e.seq,
					seconds(op.Complete-e.From))
			}
		}
	}
	return early, judged
}

// young reports whether a lookup had to find an entry.
func (s *streamModel) young(e *entry, op *history.Op) bool {
	return e.To < op.Invoke && e.kept > op.Complete && e.op != nil &&
		(e.link == nil || e.epoch == len(s.resets())) && !s.configs.ever(since(e.From), (*streamConfig).Consumes)
}

func (s *streamModel) judgeLimits() *violation {
	over, at := newViolation(CodeOverLimit, promiseSize, "limits of %s are exceeded", s.target), s.rb.drain.At
	exceeds := func(n int64, limit func(*streamConfig) int64) bool {
		return s.configs.always(since(at), func(c *streamConfig) bool { return limit(c) > 0 && n > limit(c) })
	}
	c := s.configs.latest()
	if n := int64(len(s.rb.items)); exceeds(n, func(c *streamConfig) int64 { return c.MaxMsgs }) {
		over.add(atTime(at), "it has %d messages, and max_msgs is %d", n, c.MaxMsgs)
	}
	if n := int64(s.last.Bytes); exceeds(n, func(c *streamConfig) int64 { return c.MaxBytes }) {
		over.add(atTime(at), "it has %d bytes, and max_bytes is %d", n, c.MaxBytes)
	}
	subjects := map[string]int64{}
	for _, it := range s.rb.items {
		subjects[it.Key]++
	}
	for _, name := range sortedKeys(subjects) {
		if exceeds(subjects[name], func(c *streamConfig) int64 { return c.MaxPerSubject }) {
			over.add(atTime(at), "it has %d messages of %s, and max_msgs_per_subject is %d", subjects[name], name,
				c.MaxPerSubject)
		}
	}
	return over
}

func (c Retention) corruptions() []Corruption {
	return []Corruption{
		{"keep-deleted", Fail, CodeCameBack, "a message of a stream that was deleted", c.keep(0)},
		{"keep-purged", Fail, CodeNotRemoved, "a message that was purged", c.keep(1)},
		{"keep-consumed", Fail, CodeNotRemoved, "a message that consumers removed", c.keep(2)},
		{"exceed-limit", Fail, CodeOverLimit, "a stream that is full", c.exceedLimit},
		{"expire-late", Fail, CodeExpiredLate, "a lookup long after a message expired", c.changeLookup(
			func(s *streamModel, e *entry, op *history.Op) bool {
				op.Prev, op.Seq, op.Value = e.seq, e.seq, e.value
				return s.overdue(e, op.Invoke)
			})},
		{"expire-early", Fail, CodeExpiredEarly, "a lookup before a message expired", c.changeLookup(
			func(s *streamModel, e *entry, op *history.Op) bool {
				op.Prev, op.Seq, op.Value = e.seq, 0, ""
				return s.young(e, op)
			})},
	}
}

// keep puts a message back that had to go for one of the reasons of [streamModel.removals].
func (c Retention) keep(reason int) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		s, err := modelOf(h, c.Target)
		if err != nil {
			return ""
		}
		removals := s.removals()
		return s.putBack(h, rng, func(e *entry) bool {
			return slices.IndexFunc(removals, func(r removal) bool { return r.due(e) }) == reason
		})
	}
}

func (c Retention) exceedLimit(h *history.History, rng *rand.Rand) string {
	s, err := modelOf(h, c.Target)
	if err != nil {
		return ""
	}
	subjects, removals := map[string]int64{}, s.removals()
	for _, it := range s.rb.items {
		subjects[it.Key]++
	}
	return s.putBack(h, rng, func(e *entry) bool {
		return s.configs.always(since(s.rb.drain.At), func(c *streamConfig) bool {
			return c.MaxMsgs > 0 && c.MaxMsgs == int64(len(s.rb.items)) ||
				c.MaxPerSubject > 0 && c.MaxPerSubject == subjects[e.subject]
		}) && !slices.ContainsFunc(removals, func(r removal) bool { return r.due(e) })
	})
}

// putBack adds a message that is gone, and that fits, to what was read back.
func (s *streamModel) putBack(h *history.History, rng *rand.Rand, fits func(*entry) bool) string {
	i := pick(rng, s.entries, func(e **entry) bool {
		_, taken := s.rb.at((*e).seq)
		return (*e).seq != 0 && !taken && s.exists() && fits(*e)
	})
	if i < 0 {
		return ""
	}
	e := s.entries[i]
	at, _ := slices.BinarySearchFunc(s.rb.items, e.seq, bySeq)
	s.rb.replace(h, slices.Insert(slices.Clone(s.rb.items), at,
		history.Item{Target: s.target, Seq: e.seq, Key: e.subject, Value: e.value}))
	return fmt.Sprintf("left sequence %d in the stream", e.seq)
}

// replace records that the stream was read back once more, with other messages.
func (rb readback) replace(h *history.History, items []history.Item) {
	d := rb.drain
	d.Items = len(items)
	h.Items, h.Drains = slices.Concat(h.Items, items), append(slices.Clone(h.Drains), d)
}

// changeLookup repeats the first or the last lookup that was judged. f gives it another result
// about an entry, and reports whether that result is wrong.
func (c Retention) changeLookup(f func(*streamModel, *entry, *history.Op) bool) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		s, err := modelOf(h, c.Target)
		if err != nil {
			return ""
		}
		lookups := without(h.Ops, func(op history.Op) bool {
			return !acked(&op, c.Target, history.Lookup) || s.troubled(Span{op.Invoke, op.Complete})
		})
		if len(lookups) == 0 {
			return ""
		}
		for _, op := range []history.Op{lookups[len(lookups)-1], lookups[0]} {
			if i := pick(rng, s.entries, func(e **entry) bool { return (*e).seq != 0 && f(s, *e, &op) }); i >= 0 {
				f(s, s.entries[i], &op)
				addOp(h, op)
				return fmt.Sprintf("changed what a lookup found at sequence %d", op.Prev)
			}
		}
		return ""
	}
}
