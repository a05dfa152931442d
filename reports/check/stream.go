package check

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/text"
)

// StreamAccounting accounts for every message id of a stream from which no client deletes messages.
// An acked message must be in the stream: once, at the sequence and under the subject of its
// publish, and after every message that was acked before it was sent. Nothing else may be there.
// Only purges and MaxMsgs remove messages: exactly the oldest ones.
//
// It counts sets and searches nothing. The workload must stop before the stream is read back, and
// retries must stay within the stream's deduplication window.
type StreamAccounting struct {
	Target   string `json:"target"`                            // the stream, as in Op.Target
	MinAcked int    `json:"min_acked,omitempty" sparse:"true"` // fewer acked messages are Inconclusive; 0 means 1
	// first sequence of the stream when it was created; 0 means 1
	First uint64 `json:"first,omitempty"`
	// FirstAsConfigured takes a First of 0 from first_seq in the earliest description of the stream.
	FirstAsConfigured bool `json:"first_as_configured,omitempty"`
	// MaxMsgs is how many messages the stream keeps, until an Edit changes it; 0 means all. Some must
	// then be purged, and the limit changed.
	MaxMsgs int `json:"max_msgs,omitempty"`
	// LostSite is the mark at which the whole site of the stream was lost; "" for none. What is read
	// back is then its former mirror at another site, which may lack the last messages.
	LostSite string `json:"lost_site,omitempty"`
	// MaxLostSeconds is how old the missing ones may be, counted from their ack to the last ack.
	MaxLostSeconds float64 `json:"max_lost_seconds,omitempty"`
	// AsConfigured excuses what the stream's recorded configuration and operator actions explain: removed
	// messages, other subjects, and the messages of other writers.
	AsConfigured bool `json:"as_configured,omitempty"`
}

// message is what the record says of one message id.
type message struct {
	op      *history.Op // the first attempt in the record
	invoked int64       // of the earliest attempt
	acked   int64       // time of the first ack; 0 for none
	seq     uint64      // in the stream; 0 if it is not there
	again   bool        // it is in the stream more than once
	unsure  bool        // an attempt has an unknown outcome
	lost    bool        // it was acked and is missing; reported once
}

// publish is one attempt to send a message.
type publish struct {
	*history.Op
	*message
}

// accounts are those of one stream.
type accounts struct {
	StreamAccounting

	rb       readback
	attempts []publish
	messages map[string]*message // by id
	order    []*message          // as they were first sent
	trim     trimming
	site     siteLoss
	ledger   *ledger.Stream // nil unless AsConfigured

	missing, sequence, never, subject, failed, twice, reordered, gap, kept, over *violation
}

// Name implements Checker.
func (StreamAccounting) Name() string { return "stream-accounting" }

func (c StreamAccounting) headline(r Result) Headline {
	return ackedWrites(c.Target, r, "acked_missing")
}

func (c StreamAccounting) judge(h *history.History) (judgement, error) {
	rb, streamLedger, err := c.evidence(h)
	if err != nil {
		return judgement{}, err
	}
	if c.First == 0 && c.FirstAsConfigured {
		c.First = configuredFirst(h, c.Target)
	}
	l := &accounts{
		StreamAccounting: c, rb: rb, ledger: streamLedger, messages: make(map[string]*message, len(rb.items)),
		missing: newViolation(CodeAckedMissing, promiseAck, "acked {message|messages} {is|are} missing from %s", c.Target),
		sequence: newViolation(CodeWrongSequence, promiseLog, "{ack|acks} named a sequence of %s that holds another message",
			c.Target),
		never: newViolation(CodeNeverSent, promiseLog, "{message|messages} of %s {was|were} never sent", c.Target),
		subject: newViolation(CodeWrongSubject, promiseLog,
			"{message|messages} of %s {is|are} stored under another subject than {it was|they were} published to", c.Target),
		failed: newViolation(CodeFailedPresent, promiseOutcome,
			"{message|messages} {is|are} in %s although every attempt to send {it|them} had certainly failed", c.Target),
		twice: newViolation(CodeDuplicated, promiseDedup, "{message|messages} {is|are} in %s twice", c.Target),
		reordered: newViolation(CodeReordered, promiseLog,
			"{message|messages} of %s {comes|come} before a message that had been acked before {it was|they were} sent",
			c.Target),
		gap: newViolation(CodeSequenceGap, promiseLog,
			"{sequence|sequences} of %s {is|are} missing, although nothing deletes messages", c.Target),
		kept: newViolation(CodeNotRemoved, promisePurge,
			"{message|messages} of %s {is|are} there although {it was|they were} purged", c.Target),
		over: newViolation(CodeOverLimit, promiseLimits, "{message|messages} of %s {exceeds|exceed} its limit", c.Target),
	}
	l.trim = c.trimming(h, rb)
	if err := l.enter(h); err != nil {
		return judgement{}, err
	}
	l.compareContent()
	if l.site, err = l.siteLoss(h); err != nil {
		return judgement{}, err
	}
	parts := l.compareAcks()
	l.compareOrder()
	if streamLedger != nil {
		return l.configuredJudgement(parts), nil
	}
	l.findGaps()
	return l.judgement(parts), nil
}

// configuredFirst returns a stream's first_seq, 0 if the record has none. The stream's state would
// not do: its first sequence also moves when the first messages are lost.
func configuredFirst(h *history.History, target string) uint64 {
	for _, o := range (StreamMetadata{Target: target}).observations(h) {
		var cfg struct {
			First uint64 `json:"first_seq"`
		}
		if o.Status == history.StreamFound && json.Unmarshal([]byte(o.Config), &cfg) == nil {
			return cfg.First
		}
	}
	return 0
}

// enter groups the attempts by message. A record that would make the accounting meaningless is an
// error.
func (l *accounts) enter(h *history.History) error {
	attempts := operations(h, l.Target, publishes...)
	if l.ledger != nil {
		attempts = slices.Values(l.ledger.Writes)
	}
	for op := range attempts {
		switch {
		case op.Value == "":
			return inconclusive(CodeBadRecord, "Publish %d has no message id.", op.ID)
		case op.Outcome == history.OK && op.Seq == 0:
			return inconclusive(CodeBadRecord, "Publish %d was acked without a sequence.", op.ID)
		}
		if err := l.rb.inFlight(op); err != nil {
			return err
		}
		m := l.messages[op.Value]
		if m == nil {
			m = &message{op: op, invoked: op.Invoke}
			l.messages[op.Value] = m
			l.order = append(l.order, m)
		}
		m.invoked = min(m.invoked, op.Invoke)
		m.unsure = m.unsure || op.Outcome == history.Unknown
		if op.Outcome == history.OK && (m.acked == 0 || op.Complete < m.acked) {
			m.acked = op.Complete
		}
		l.attempts = append(l.attempts, publish{op, m})
	}
	if len(l.attempts) == 0 {
		return inconclusive(CodeNoOps, "The record has no publish to %s.", l.Target)
	}
	return nil
}

// compareContent enters where each message is in the stream, and judges what should not be there.
func (l *accounts) compareContent() {
	for _, it := range l.rb.items {
		m := l.messages[it.Value]
		if m == nil {
			if !l.hasOtherSource(it) {
				l.never.add(atTime(l.rb.drain.At), "sequence %d holds %q, which no client sent", it.Seq, it.Value)
			}
			continue
		}
		if otherKey(l.subjectOf(m, it), it.Key) {
			l.subject.add(atOps(m.op), "%q was published to %s and is stored under %s", it.Value, m.op.Key, it.Key)
		}
		if m.seq != 0 {
			m.again = true
			if l.ledger == nil || !l.ledger.MayRepeat(it) {
				l.twice.add(atOps(m.op), "%q is at sequence %d and again at %d", it.Value, m.seq, it.Seq)
			}
			continue
		}
		m.seq = it.Seq
		if m.acked == 0 && !m.unsure {
			l.failed.add(atOps(m.op), "the message of publish %d, which failed (%s), is at sequence %d", m.op.ID,
				orDash(m.op.Err), it.Seq)
		}
	}
}

// compareAcks compares every ack with the stream. It counts how many of the missing messages were
// before, among and after the remaining ones.
func (l *accounts) compareAcks() (parts [3]int) {
	for _, a := range l.attempts {
		switch {
		case a.Outcome != history.OK || a.lost || a.seq == a.Seq || a.seq == 0 && a.Seq < l.trim.may:
		case l.mayBeRemoved(a):
			a.again = true // another attempt may have stored it later
			if l.reappeared(a) {
				l.twice.add(atOps(a.Op), "%q was sent once. It was at sequence %d, and is again at %d", a.Value, a.Seq, a.seq)
			}
		case a.seq == 0:
			a.lost = true
			parts[l.part(a.Seq)]++
			if l.site.explains(a) {
				continue
			}
			l.missing.add(atOps(a.Op), "%q was acked at sequence %d and is not in the stream%s", a.Value, a.Seq,
				l.maxDeliverNote(a))
		default:
			// at its second place it is a duplicate, not a wrong ack
			if it, ok := l.rb.at(a.Seq); !ok || it.Value != a.Value {
				l.sequence.add(atOps(a.Op), "%q was acked at sequence %d, which holds %q; it is at %d", a.Value, a.Seq,
					it.Value, a.seq)
			}
		}
	}
	return parts
}

// part tells where a lost sequence was: 0 before, 1 among, 2 after the remaining sequences. An
// empty stream has lost its end.
func (l *accounts) part(seq uint64) int {
	n := len(l.rb.items)
	switch {
	case n == 0 || seq > l.rb.items[n-1].Seq:
		return 2
	case seq < l.rb.items[0].Seq:
		return 0
	}
	return 1
}

// compareOrder finds messages that are stored before one that had been acked before they were sent.
// A stream is one log, so this holds across producers too.
func (l *accounts) compareOrder() {
	sent := without(l.order, func(m *message) bool { return m.seq == 0 || m.again })
	acked := without(sent, func(m *message) bool { return m.acked == 0 })
	slices.SortStableFunc(sent, func(a, b *message) int { return cmp.Compare(a.invoked, b.invoked) })
	slices.SortStableFunc(acked, func(a, b *message) int { return cmp.Compare(a.acked, b.acked) })
	var highest *message // of those acked before the current one was sent
	for _, m := range sent {
		for ; len(acked) > 0 && acked[0].acked < m.invoked; acked = acked[1:] {
			if highest == nil || acked[0].seq > highest.seq {
				highest = acked[0]
			}
		}
		if highest != nil && highest.seq > m.seq {
			l.reordered.add(atOps(highest.op, m.op),
				"publish %d was sent after publish %d had been acked, but is at sequence %d, before %d", m.op.ID,
				highest.op.ID, m.seq, highest.seq)
		}
	}
}

// findGaps counts the sequences that the stream does not have, from its first one on.
func (l *accounts) findGaps() {
	next, missing := max(l.First, 1, l.trim.may), uint64(0)
	expectAt := func(seq uint64) {
		if seq > next {
			l.gap.add(atTime(l.rb.drain.At), "sequences %d to %d are missing", next, seq-1)
			missing += seq - next
		}
		next = max(next, seq+1)
	}
	for _, it := range l.rb.items {
		expectAt(it.Seq)
		switch {
		case it.Seq < l.trim.purged:
			l.kept.add(atTime(l.rb.drain.At), "sequence %d is there, and everything before %d was purged", it.Seq, l.trim.purged)
		case it.Seq < l.trim.must:
			l.over.add(atTime(l.rb.drain.At), "sequence %d is there, and only those from %d on may be", it.Seq, l.trim.must)
		}
	}
	expectAt(l.rb.drain.Last + 1)
	l.gap.count = max(int(min(missing, math.MaxInt32)), l.rb.drain.Missing)
}

func (l *accounts) judgement(lost [3]int) judgement {
	var acked, unknown, stored, failed, dups int
	clients := map[string]bool{}
	for _, a := range l.attempts {
		clients[a.Client] = true
		switch a.Outcome {
		case history.OK:
			if a.Dup {
				dups++
			}
		case history.Failed:
			failed++
		default:
			unknown++
			if a.seq != 0 {
				stored++
			}
		}
	}
	for _, m := range l.order {
		if m.acked != 0 {
			acked++
		}
	}
	l.missing.total = acked
	j := judgement{
		figures: []Figure{count("acked", acked), count("unknown", unknown), count("unknown_present", stored),
			count("unknown_absent", unknown-stored), count("attempts", len(l.attempts)), count("messages", len(l.order)),
			count("failed", failed), count("retries", len(l.attempts)-len(l.order)), count("dup_acks", dups),
			count("producers", len(clients)), count("items", len(l.rb.items)), count("missing_prefix", lost[0]),
			count("missing_middle", lost[1]), count("missing_suffix", lost[2])},
		violations: []*violation{
			l.missing, l.sequence, l.never, l.subject, l.failed, l.twice, l.reordered, l.gap, l.kept, l.over,
		},
		whyInconclusive: tooFew(CodeTooFewAcked, acked, max(l.MinAcked, 1), "messages of %s were acked", l.Target),
		passReason: text.Sprintf("%s has {the|all} %d acked {message|messages}: each once, at its sequence, under its "+
			"subject and in order. Of %s with an unknown outcome, %s stored.", l.Target, acked, text.Count(unknown,
			"{publish|publishes}"),
			text.Count(stored, "{was|were}")),
	}
	if l.LostSite != "" {
		j.figures = append([]Figure{count("lost", l.site.lost), secs("lost_s", l.site.span())}, j.figures...)
		j.passReason = l.site.String()
	}
	if l.MaxMsgs > 0 {
		j.figures = append(j.figures, count("purges", l.trim.purges), count("edits", l.trim.edits))
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			tooFew(CodeTooFewOps, l.trim.purges, 1, "purges of %s were confirmed", l.Target),
			tooFew(CodeTooFewOps, l.trim.edits, 1, "changes of the limit of %s were confirmed", l.Target))
		j.passReason = text.Sprintf(
			"%s has the last of %d acked {message|messages}, and no older ones: it was purged %s, and its limit was changed %s.",
			l.Target,
			acked, text.Count(l.trim.purges, "{time|times}"), text.Count(l.trim.edits, "{time|times}"))
	}
	return j
}

// trimming is what removed the oldest messages of a stream.
type trimming struct {
	may    uint64 // messages before this sequence may be gone
	must   uint64 // and before this one must be
	purged uint64 // the highest sequence up to which a purge was confirmed

	purges, edits int // confirmed ones
}

// trimming reads the purges and the limits. Those with an unknown outcome may have taken effect.
func (c StreamAccounting) trimming(h *history.History, rb readback) (t trimming) {
	for op := range operations(h, c.Target, history.Purge) {
		if op.Outcome != history.Failed {
			t.may = max(t.may, op.Prev)
		}
		if op.Outcome == history.OK {
			t.purges++
			t.purged = max(t.purged, op.Prev)
		}
	}
	t.must = t.purged
	if c.MaxMsgs == 0 {
		return t
	}
	least, most, now := uint64(c.MaxMsgs), uint64(0), uint64(c.MaxMsgs)
	for op := range operations(h, c.Target, history.Edit) {
		switch op.Outcome {
		case history.OK:
			t.edits++
			now = op.Prev
		case history.Unknown:
			most = max(most, op.Prev)
		default:
			continue
		}
		least = min(least, op.Prev)
	}
	behind := func(limit uint64) uint64 { return max(rb.drain.Last, limit) - limit + 1 }
	t.may, t.must = max(t.may, behind(least)), max(t.must, behind(max(most, now)))
	return t
}

func (c StreamAccounting) corruptions() []Corruption {
	if c.AsConfigured {
		return c.configuredCorruptions()
	}
	all := []Corruption{
		{"drop-acked", Fail, CodeAckedMissing, "an acked message that was read back", c.dropAcked},
		{"swap-two", Fail, CodeWrongSequence, "two acked messages that were read back", c.swapTwo},
		{"change-subject", Fail, CodeWrongSubject, "a message with a subject", c.changeSubject},
		{"reorder-acked", Fail, CodeReordered, "a message that was sent after another one had been acked", c.reorderAcked},
		{"duplicate-one", Fail, CodeDuplicated, "a message that was read back", c.duplicateOne},
		{"insert-never-sent", Fail, CodeNeverSent, "", insertNeverSent(c.Target)},
		{"fail-present", Fail, CodeFailedPresent, "a message that was read back", c.failPresent},
		{"skip-sequence", Fail, CodeSequenceGap, "", c.skipSequence},
	}
	if c.MaxMsgs > 0 {
		all = append(all, Corruption{"keep-purged", Fail, CodeNotRemoved, "an acked message that was purged",
			c.keep(func(t trimming) (from, to uint64) { return 1, t.purged })},
			Corruption{"exceed-limit", Fail, CodeOverLimit, "an acked message that the limit removed",
				c.keep(func(t trimming) (from, to uint64) { return t.purged, t.must })})
	}
	return all
}

// keep leaves the last removed message of a range, without its end, in the stream.
func (c StreamAccounting) keep(choose func(t trimming) (from, to uint64)) corruptFunc {
	return func(h *history.History, _ *rand.Rand) string {
		rb, _ := drained(h, c.Target)
		from, to := choose(c.trimming(h, rb))
		if from >= to {
			return ""
		}
		seq := to - 1
		for op := range operations(h, c.Target, publishes...) {
			if _, held := rb.at(seq); !held && op.Outcome == history.OK && op.Seq == seq {
				at := slices.IndexFunc(h.Items, func(it history.Item) bool { return c.isItem(&it) })
				h.Items = slices.Insert(slices.Clone(h.Items), at, history.Item{Target: c.Target, Seq: seq, Key: op.Key,
					Value: op.Value})
				changeDrain(h, c.Target, func(d *history.Drain) { d.Items++ })
				return fmt.Sprintf("left sequence %d in the stream", seq)
			}
		}
		return ""
	}
}

// ackedItem selects the messages that were acked.
func (c StreamAccounting) ackedItem(h *history.History) func(it *history.Item) bool {
	ids := map[string]bool{}
	for op := range operations(h, c.Target, publishes...) {
		ids[op.Value] = ids[op.Value] || op.Outcome == history.OK
	}
	return func(it *history.Item) bool { return it.Target == c.Target && ids[it.Value] }
}

func (c StreamAccounting) isItem(it *history.Item) bool { return it.Target == c.Target }

func (c StreamAccounting) dropAcked(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	fits, from, to := c.ackedItem(h), c.trimming(h, rb).may, uint64(math.MaxUint64)
	if c.LostSite != "" { // the last ones may be missing
		to = c.lastKept(h, rb)
	}
	it, ok := removeItem(h, rng, func(it *history.Item) bool { return fits(it) && it.Seq >= from && it.Seq < to })
	if !ok {
		return ""
	}
	return fmt.Sprintf("removed the acked message %q from sequence %d", it.Value, it.Seq)
}

func (c StreamAccounting) swapTwo(h *history.History, rng *rand.Rand) string {
	fits := c.ackedItem(h)
	i := pick(rng, h.Items, fits)
	j := pick(rng, h.Items, func(it *history.Item) bool { return fits(it) && it.Seq != h.Items[i].Seq })
	if j < 0 {
		return ""
	}
	h.Items = slices.Clone(h.Items)
	h.Items[i].Value, h.Items[j].Value = h.Items[j].Value, h.Items[i].Value
	return fmt.Sprintf("swapped the messages at sequences %d and %d", h.Items[i].Seq, h.Items[j].Seq)
}

func (c StreamAccounting) changeSubject(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Items, func(it *history.Item) bool { return c.isItem(it) && it.Key != "" },
		func(it *history.Item) string {
			it.Key = neverSent
			return fmt.Sprintf("changed the subject of sequence %d", it.Seq)
		})
}

// reorderAcked swaps two messages, acks included, of which one had been acked before the other was
// sent.
func (c StreamAccounting) reorderAcked(h *history.History, rng *rand.Rand) string {
	tries := map[string]int{}
	for op := range operations(h, c.Target, publishes...) {
		tries[op.Value]++
	}
	stored := map[string]bool{} // a limit may have removed the others
	for i := range h.Items {
		stored[h.Items[i].Value] = stored[h.Items[i].Value] || c.isItem(&h.Items[i])
	}
	single := func(op *history.Op) bool {
		return acked(op, c.Target, publishes...) && tries[op.Value] == 1 && stored[op.Value]
	}
	i := slices.IndexFunc(h.Ops, func(op history.Op) bool { return single(&op) })
	j := pick(rng, h.Ops, func(op *history.Op) bool {
		return i >= 0 && single(op) && h.Ops[i].Complete < op.Invoke && !otherKey(h.Ops[i].Key, op.Key)
	})
	if j < 0 {
		return ""
	}
	h.Ops = slices.Clone(h.Ops)
	a, b := &h.Ops[i], &h.Ops[j]
	other := map[string]string{a.Value: b.Value, b.Value: a.Value}
	changeAll(&h.Items, func(it *history.Item) bool { return c.isItem(it) && other[it.Value] != "" },
		func(it *history.Item) { it.Value = other[it.Value] })
	a.Seq, b.Seq = b.Seq, a.Seq
	return fmt.Sprintf("swapped publishes %d and %d, with their acks", a.ID, b.ID)
}

func (c StreamAccounting) duplicateOne(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Items, c.isItem)
	if i < 0 {
		return ""
	}
	from := h.Items[i]
	it := appendItem(h, c.Target, history.Item{Key: from.Key, Value: from.Value})
	return fmt.Sprintf("stored the message of sequence %d again at %d", from.Seq, it.Seq)
}

// failPresent makes every attempt of a stored message fail.
func (c StreamAccounting) failPresent(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Items, c.isItem)
	if i < 0 {
		return ""
	}
	it := h.Items[i]
	changeAll(&h.Ops, func(op *history.Op) bool { return about(op, c.Target, publishes...) && op.Value == it.Value },
		failCertainly)
	return fmt.Sprintf("made every attempt at message %q fail, which is at sequence %d", it.Value, it.Seq)
}

// skipSequence makes the stream's leader report one more sequence than was read back.
func (c StreamAccounting) skipSequence(h *history.History, _ *rand.Rand) string {
	changeDrain(h, c.Target, func(d *history.Drain) { d.Last, d.Missing = d.Last+1, d.Missing+1 })
	return "made the stream's leader report one more sequence than was read back"
}
