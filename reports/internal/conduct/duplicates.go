package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// reason is why an application may have sent the same content again.
type reason int

const (
	meant       reason = iota // it knew that the first one was stored
	retry                     // it did not
	redelivery                // it did the work of one message twice
	anotherLife               // another process sent the first one
)

// repeat is two messages with the same content.
type repeat struct {
	first, second *message
	why           reason
	work          *work // that was delivered again
}

// duplicates has what explains a repeat.
type duplicates struct {
	*Run
	cutOff, late spansBy // see [Run.unheard]
	redelivered  []*work
}

// Duplicates finds messages that are stored twice. Equal content proves that only on subjects where
// the application never repeats itself without a cause.
func (r *Run) Duplicates() (rep Report) {
	d := duplicates{Run: r}
	d.cutOff, d.late = r.unheard()
	d.redelivered = slices.DeleteFunc(slices.Clone(r.work), func(w *work) bool { return w.prev == nil })
	messages := slices.DeleteFunc(r.messages(), func(m *message) bool { return inBucket(m.traffic) })
	d.byContent(&rep, messages)
	d.byID(&rep, messages)
	d.discarded(&rep, messages)
	d.surplus(&rep, messages)
	repeated := 0
	for _, m := range messages {
		repeated += min(len(m.attempts)-1, 1)
	}
	rep.Examined = len(messages)
	rep.Summary = fmt.Sprintf("None of %d messages is proven to be stored twice. %d were repeated with their id.",
		len(messages), repeated)
	return rep
}

// unheard returns the times in which an ack that passed the tap may not have counted. The connection
// was cut off, or the ack was late: the instance was frozen, or its client sent attempts that had timed
// out in its reconnect buffer.
func (r *Run) unheard() (cutOff, late spansBy) {
	cutOff, late = spansBy{}, r.paused(second)
	reconnects := map[*life]bool{}
	for _, x := range r.of(history.AppDisconnect, history.AppDial, history.AppConnect) {
		switch life := r.lifeOf(x); {
		case x.Kind == history.AppConnect && reconnects[life]:
			late.add(x.Instance, between(x.At, x.At+slowAck))
		case x.Kind == history.AppDial:
			reconnects[life] = true
		case x.Kind == history.AppDisconnect && (x.By != history.ByApplication || r.faults.Have(x.At)):
			reconnects[life] = true
			cutOff.add(x.Instance, between(x.At-slowAck, x.At))
		}
	}
	return cutOff.merged(), late.merged()
}

func (d duplicates) byContent(rep *Report, messages []*message) {
	again := rep.proof("repeated-effect", "Results stored twice, because a redelivery repeated the work", fixRedelivery)
	noID := rep.proof("retry-without-id", "Messages stored twice, because they were repeated without an id", fixID)
	newID := rep.proof("retry-with-new-id", "Messages stored twice, because each attempt had another id", fixSameID)
	maybe := rep.hint("maybe-stored-twice", "Equal messages without an id that may be retries", fixID)
	absorbed := rep.absorbed(fixID)

	repeats, habitual := d.repeats(messages)
	reported := map[*twins]bool{}
	for _, p := range repeats {
		first, second, stored := p.first, p.second, p.first.twins.seqs
		text := fmt.Sprintf("%s %s sent it again at %s.", published(first.last()), second.Instance, seconds(second.At))
		if x := first.last(); confirmed(x) && d.late[x.Instance].Have(x.At) {
			text += " The first attempt had waited in the client, for a reconnect or during a pause."
		}
		switch {
		case len(stored) < 2 || reported[first.twins] || first.last().Outcome == history.Failed:
			continue
		case habitual[first.Family()] || p.why == anotherLife:
			if first.MsgID != "" || !first.Reply || first.confirmed() {
				continue
			}
			maybe.addAt(placeOf(first.traffic), "%s", text)
		case p.why == redelivery && !d.verifiedOnce(first, stored):
			d.addAbout(again, placeOf(second.traffic), deliveries(p.work.prev),
				"%s got %s a second time at %s, and published %s again. %s has it as %s.",
				second.Instance, p.work, seconds(p.work.At), named(second.traffic), first.stream, stored)
		case d.followedOnce(first) || d.verifiedOnce(first, stored):
			absorbed.addAt(placeOf(first.traffic), "%s %s has it as %s.", text, first.stream, stored)
		case first.MsgID == "":
			noID.addAt(placeOf(first.traffic), "%s %s has it as %s.", text, first.stream, stored)
		default:
			newID.addAt(placeOf(first.traffic), "%s The id was %q, and then %q. %s has it as %s.", text, first.MsgID,
				second.MsgID, first.stream, stored)
		}
		reported[first.twins] = true
	}
}

// repeats lists those with a cause, and the families of subjects that have others too.
func (d duplicates) repeats(messages []*message) (all []repeat, habitual map[string]bool) {
	habitual = monotonous(messages)
	before := map[*twins]*message{}
	for _, m := range messages {
		p := repeat{first: before[m.twins], second: m}
		if before[m.twins] = m; p.first == nil || p.first.confirmed() && habitual[m.Family()] {
			continue
		}
		p.why, p.work = d.explain(p.first.last(), m.traffic)
		if p.why == retry && m.MsgID != "" && len(p.first.attempts) > 1 { // its retries keep their id
			p.why, p.work = d.explainKnown(p.first.traffic, m.traffic)
		}
		switch {
		case p.why != meant:
			all = append(all, p)
		case len(m.Keys) > 0 || m.Digest == p.first.Digest: // else a header tells them apart
			habitual[m.Family()] = true
		}
	}
	return all, habitual
}

// monotonous returns the families in which at least every second acknowledged message is a repeat.
func monotonous(messages []*message) map[string]bool {
	surplus, seen, families := map[string]int{}, map[*twins]bool{}, map[string]bool{}
	for _, m := range messages {
		switch {
		case !m.confirmed():
		case seen[m.twins]:
			surplus[m.Family()]++
		default:
			surplus[m.Family()]--
			seen[m.twins] = true
		}
	}
	for family, n := range surplus {
		families[family] = n >= 0
	}
	return families
}

func (d duplicates) explain(first, second *traffic) (reason, *work) {
	sameLife := d.lifeOf(first) == d.lifeOf(second)
	if sameLife && first.Reply && d.mayHaveMissedAck(first, second) {
		return retry, nil
	}
	return d.explainKnown(first, second)
}

// mayHaveMissedAck reports whether the application may not have had the ack of one publish when it made
// another one.
func (d duplicates) mayHaveMissedAck(first, second *traffic) bool {
	if !confirmed(first) {
		return true
	}
	timedOut := min(first.Done, second.At)-first.At >= slowAck
	heldUp := d.late[first.Instance].Overlap(between(first.At, first.Done))
	lostWithConnection := d.cutOff[first.Instance].Have(first.Done) && second.Conn != first.Conn
	return timedOut || heldUp || lostWithConnection
}

// explainKnown is for a repeat that is no retry.
func (d duplicates) explainKnown(first, second *traffic) (reason, *work) {
	for _, w := range d.redelivered {
		if !w.mayCause(second) {
			continue
		}
		for earlier := w.prev; earlier != nil; earlier = earlier.prev {
			if earlier.mayCause(first) {
				return redelivery, w
			}
		}
	}
	if d.lifeOf(first) != d.lifeOf(second) {
		return anotherLife, nil
	}
	return meant, nil
}

func (w *work) mayCause(x *traffic) bool { return w.Instance == x.Instance && w.held().Has(x.At) }

func (d duplicates) byID(rep *Report, messages []*message) {
	late := rep.proof("retry-after-window", "Messages stored twice, because they were repeated after the duplicate window",
		fixWindow)
	reused := rep.hint("id-reused", "Ids that were used again after the duplicate window", fixWindow)
	absorbed := rep.absorbed(fixWindow)
	forgotten := rep.hint("id-forgotten", "Messages stored twice in spite of their id", fixForgottenID)
	for _, m := range messages {
		if len(m.seqs) < 2 || len(m.attempts) < 2 {
			continue
		}
		first, second := m.storedBy()
		text := fmt.Sprintf("%s It was sent again %s later. %s has it as %s", published(first),
			seconds(second.At-first.At), m.stream, m.seqs)
		stream := d.streams[m.stream]
		switch why, _ := d.explain(first, second); {
		case stream == nil || max(second.At, second.Done)-m.At < stream.Window:
			forgotten.addAt(placeOf(first), "%s.", text)
		case (why == retry || why == redelivery) && d.verifiedOnce(m, m.seqs):
			absorbed.addAt(placeOf(first), "%s; its window is %s.", text, seconds(stream.Window))
		case why == retry || why == redelivery:
			late.addAt(placeOf(first), "%s; its window is %s.", text, seconds(stream.Window))
		default:
			reused.addAt(placeOf(second), "%s; its window is %s.", text, seconds(stream.Window))
		}
	}
}

// storedBy returns the attempts that stored a message first and second, as far as acks tell.
func (m *message) storedBy() (first, second *traffic) {
	first, second = m.attempts[0], m.last()
	for _, x := range m.attempts {
		switch {
		case x.Duplicate:
		case x.Seq == m.seqs[0]:
			first = x
		case x.Seq == m.seqs[1]:
			second = x
		}
	}
	return first, second
}
