package conduct

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file finds readers (consumers and watchers) that the application stopped or paused although a rule needs them.
// A rule is the user's statement that each message on the subjects Each (a cause) leads to a message on LeadsTo (its
// effect) with the same key, such as an invoice for each order number.
//
// For example, a worker stops its consumer at the first failed publish. Later orders stay pending, so they look like a
// backlog, and the stop looks as harmless as closing a dashboard. Only the rule tells the cases apart: the reader's
// messages had effects, and no later cause has one. It does not matter when or how the reader was stopped.

// abandonedReaders returns evidence for each stopped or paused reader after which the rule's effects
// ceased.
func (e *ruleCheck) abandonedReaders(f *skipFinder) (found []Evidence) {
	if e.truncated { // recording stopped early, so later effects may just be missing from the history
		return nil
	}
	var stopped []*reader
	running := map[readerID]*reader{}
	for id, rd := range e.readers().all {
		switch {
		// Ignore core subscriptions, and instances that do not turn causes into effects.
		case rd.lastDelivery.Stream == "" || !f.workers[rd.lastDelivery.Instance]:
		case e.haltedAt(rd) > 0:
			stopped = append(stopped, rd)
		default:
			running[id] = rd
		}
	}
	for _, rd := range stopped {
		lastEffect := e.lastEffectOf(rd)
		left := e.causesLeftBy(rd)
		// The rule does not need a reader that never led to an effect, left nothing behind, or has a substitute.
		if lastEffect == 0 || len(left) == 0 || e.awaitsOtherReader(left[0], running) {
			continue
		}
		// The application may still be about to resume the work, unless it has had a fault-free grace period.
		if !e.hadGracePeriod(max(lastEffect, rd.lastDelivery.At, f.storedAt(left[0].message)), e.end) {
			continue
		}
		at := e.haltedAt(rd)
		place := Place{At: at, Instance: rd.lastDelivery.Instance, Stream: rd.lastDelivery.Stream}
		text := fmt.Sprintf("%s was stopped or paused at %s. %s on %s led to no message on %s.", rd, seconds(at),
			text.Count(len(left), "later {message|messages}"), e.rule.Each, e.rule.LeadsTo)
		found = append(found, Evidence{Place: place, Text: text})
	}
	return found
}

// haltedAt returns when the application stopped a reader, or paused it until about the end of the run. It returns 0 if
// the application did neither.
func (r *Run) haltedAt(rd *reader) int64 {
	if stop, _ := r.stopOf(rd); stop != nil {
		return stop.At
	}
	pause := r.lastPause(consumerOf(rd.lastDelivery))
	// A pause counts if it outlasted the last delivery, and ended too late for a fault-free grace period to follow.
	if pause.To > rd.lastDelivery.At && !r.hadGracePeriod(pause.To, r.end) {
		return pause.From
	}
	return 0
}

// lastEffectOf returns the latest time at which a cause that rd received had its first effect, or 0 if none had one.
func (e *ruleCheck) lastEffectOf(rd *reader) (at int64) {
	id, _ := e.readerOf(rd.lastDelivery)
	for _, delivered := range e.records(history.AppDeliver) {
		key, _ := e.keyOf(delivered, e.rule.Each, e.rule.By)
		c := e.chains.byKey[key] // the causes and effects with this key
		if c == nil || c.firstEffect == nil || len(c.effects.keys) == 0 {
			continue
		}
		if receiver, _ := e.readerOf(delivered); receiver == id {
			at = max(at, c.firstEffect.At)
		}
	}
	return at
}

// unreadCause is a stored cause that a stopped reader did not get to.
type unreadCause struct {
	message *traffic
	chain   *chain // the causes and effects with the message's key
}

// causesLeftBy returns the stored causes beyond a reader's last delivery, in stream order. It returns
// nil if any of them may have had its effect, because another reader then carried on with the work.
func (e *ruleCheck) causesLeftBy(rd *reader) (left []unreadCause) {
	for _, c := range e.chains.all {
		var first *traffic // later copies of a cause need no effect of their own
		for _, m := range c.stored {
			selected := m.Stream == rd.lastDelivery.Stream && matchesAny(rd.filters, m.Subject)
			if selected && (first == nil || m.Seq < first.Seq) {
				first = m
			}
		}
		if first == nil || first.Seq <= rd.highestSeq {
			continue
		}
		if len(c.effects.keys) > 0 || c.mayHaveMoreEffects {
			return nil
		}
		left = append(left, unreadCause{message: first, chain: c})
	}
	slices.SortFunc(left, func(a, b unreadCause) int { return cmp.Compare(a.message.Seq, b.message.Seq) })
	return left
}

// awaitsOtherReader reports whether a running reader has the cause in its backlog or in progress. The stopped reader
// may then have been a mere viewer, such as a dashboard, that was ahead of a slow worker.
func (e *ruleCheck) awaitsOtherReader(cause unreadCause, running map[readerID]*reader) bool {
	m := cause.message
	for _, rd := range running {
		selected := rd.lastDelivery.Stream == m.Stream && matchesAny(rd.filters, m.Subject)
		if selected && rd.highestSeq < m.Seq && (rd.durable || rd.isContinuous()) {
			return true
		}
	}
	return slices.ContainsFunc(cause.chain.deliveries, func(d *delivery) bool {
		id, _ := e.readerOf(d.traffic)
		// A settled delivery was acked or terminated, but its work may continue in a later stage.
		stillHeld := running[id] != nil && d.redelivery == nil
		return stillHeld && (!d.settled() || e.awaitsLaterStage(d))
	})
}
