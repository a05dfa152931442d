package check

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// WorkQueue accounts for the jobs of a stream with the work-queue or the interest policy. Each job
// that was acked to its publisher was handed to a worker of every consumer, or is still in the
// stream. It stays there until the consumers may have taken an ack, leaves it once all have
// confirmed one, and never comes again to those that did. Only the acks of workers remove jobs.
type WorkQueue struct {
	Target   string `json:"target"`                            // the stream, as in Op.Target and Delivery.Target
	MinAcked int    `json:"min_acked,omitempty" sparse:"true"` // publishes; fewer are Inconclusive; 0 means 1
	// fewer jobs with a confirmed double ack are Inconclusive; 0 means 1, -1 means any number
	MinHandled int `json:"min_handled,omitempty" sparse:"true"`
	// MaxDeliver is how often the consumer delivers a job. Some jobs must reach it, and some must be
	// terminated. 0 means that there is no limit.
	MaxDeliver int `json:"max_deliver,omitempty"`
	// Consumers are the durable consumers of a stream with the interest policy, as in
	// Delivery.Consumer; empty for a work queue.
	Consumers []string `json:"consumers,omitempty"`
	// MaxMsgs is how many jobs the stream takes before it refuses more. Some must be refused. 0 means
	// that there is no limit.
	MaxMsgs int `json:"max_msgs,omitempty"`
	// MinRepeats is how many acked jobs must be published again, and be recognized. 0 means none.
	MinRepeats int `json:"min_repeats,omitempty" sparse:"true"`
	// AfterRestarts demands this also of nodes that were away. nats-server does not do it, see
	// [queue.repeats].
	AfterRestarts bool `json:"after_restarts,omitempty"`
}

const streamFull = "nats:10077" // Op.Err of a publish that a full stream refused

// Answers of workers other than an ack, see [history.Delivery].
const (
	saidNak  = "nak"  // deliver it again
	saidTerm = "term" // never deliver it again
)

// job is the record of one message id.
type job struct {
	op       *history.Op // the first acked attempt, or the first one
	attempts int
	possible int    // attempts that may have stored it
	seq      uint64 // where it was first seen, by a worker or in the stream; 0 for nowhere
	again    bool   // it was seen at another sequence too
	stored   bool   // it is in the stream at the end
	by       map[string]*handling
}

// handling is what the workers of one consumer did with a job.
type handling struct {
	first int64 // when it was first delivered
	times int   // how often it was delivered
	taken bool  // an ack may have been taken, or an order to terminate the job
	done  int64 // when that was confirmed; 0 for never
}

// queue is the evidence about one stream.
type queue struct {
	jobs     map[string]*job
	order    []*job
	restored int // jobs that were stored again when they were sent again

	missing, unacked, kept, full, often, never, failed, twice, sequence, subject, accepted *violation
}

// Name implements Checker.
func (WorkQueue) Name() string { return "work-queue" }

func (c WorkQueue) headline(r Result) Headline {
	return ackedWrites(c.Target, r, "acked_missing", "unacked_missing")
}

func (c WorkQueue) judge(h *history.History) (judgement, error) {
	rb, err := finalContents(h, c.Target, drained)
	if err != nil {
		return judgement{}, err
	}
	q := c.queue(h)
	if len(q.order) == 0 {
		return judgement{}, inconclusive(CodeNoOps, "The record has no publish to %s.", c.Target)
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; d.Target == c.Target && d.Kind == kindPull {
			q.saw(d.Value, d.Key, d.Seq, d.At, d.Client)
			if j := q.jobs[d.Value]; j != nil {
				j.handled(d)
			}
		}
	}
	for _, it := range rb.items {
		q.saw(it.Value, it.Key, it.Seq, rb.drain.At, "the stream")
		if j := q.jobs[it.Value]; j != nil {
			j.stored = true
		}
	}
	repeats, abandoned := q.repeated(c, h), c.abandoned(h, rb)
	again, acks, late := redelivered(h, c.Target, promiseQueue)
	exhausted, terminated := q.account(c, rb.drain.At, history.Faults(h)), 0
	for _, d := range acks {
		if d.Said == saidTerm {
			terminated++
		}
	}
	j := judgement{
		figures: []Figure{count("acked", q.missing.total), count("handled", len(acks)), count("jobs", len(q.order)),
			count("left", len(rb.items)), count("arrived_late", late), count("stored_again_after_retry", q.restored),
			count("repeats", repeats)},
		violations: []*violation{q.missing, q.unacked, again, q.often, q.never, q.subject, q.failed, q.accepted, q.twice,
			q.sequence, q.full, q.kept, abandoned},
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewAcked, q.missing.total, max(c.MinAcked, 1), "jobs of %s were acked to their publishers", c.Target),
			tooFew(CodeTooFewArrived, len(acks), cmp.Or(c.MinHandled, 1), "jobs of %s were acked by a worker", c.Target),
			tooFew(CodeTooFewTries, repeats, c.MinRepeats, "jobs of %s were published again after their ack", c.Target)),
		passReason: text.Sprintf("{The|All} %d acked {job|jobs} of %s {was|were} handed to a worker or {is|are} still in "+
			"the stream (%d), and none of the %d handled {job|jobs} was redelivered.", q.missing.total, c.Target, len(rb.items),
			len(acks)),
	}
	if c.MaxDeliver > 0 {
		j.figures = append(j.figures, count("terminated", terminated), count("exhausted", exhausted))
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			tooFew(CodeTooFewTries, terminated, 1, "jobs of %s were terminated by a worker", c.Target),
			tooFew(CodeTooFewTries, exhausted, 1, "jobs of %s were delivered %d {time|times}", c.Target, c.MaxDeliver))
	}
	if c.MaxMsgs > 0 {
		most, refused := q.most(c, rb.drain.At), 0
		for op := range operations(h, c.Target, history.Publish) {
			if op.Err == streamFull {
				refused++
			}
		}
		j.figures = append(j.figures, count("most_stored", most), count("refused", refused))
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			tooFew(CodeTooFewTries, refused, 1, "jobs were refused because %s was full", c.Target))
	}
	return j, nil
}

// consumers are the names of the consumers in deliveries.
func (c WorkQueue) consumers() []string {
	if len(c.Consumers) == 0 {
		return []string{""}
	}
	return c.Consumers
}

func (j *job) handled(d *history.Delivery) {
	x := j.by[d.Consumer]
	if x == nil {
		x = &handling{first: d.At}
		j.by[d.Consumer] = x
	}
	x.first = min(x.first, d.At)
	x.times++
	if d.Said == saidNak {
		return
	}
	x.taken = x.taken || d.Ack != history.Failed
	if d.Ack == history.OK && (x.done == 0 || d.Acked < x.done) {
		x.done = d.Acked
	}
}

func (c WorkQueue) queue(h *history.History) *queue {
	q := &queue{
		jobs: map[string]*job{},
		missing: newViolation(CodeAckedMissing, promiseQueue,
			"acked {job|jobs} {is|are} not in %s and {was|were} never delivered", c.Target),
		unacked: newViolation(CodeUnackedMissing, promiseQueue,
			"{job|jobs} {is|are} not in %s although the server cannot have accepted a worker's ack", c.Target),
		subject: newViolation(CodeWrongSubject, promiseLog,
			"{job|jobs} of %s {has|have} another subject than {it was|they were} published to", c.Target),
		kept: newViolation(CodeNotRemoved, promiseQueue,
			"{job|jobs} {is|are} still in %s although every consumer had confirmed an ack long before", c.Target),
		full: newViolation(CodeOverLimit, promiseLimits,
			"{time|times} %s had more jobs than its limit of %d", c.Target, c.MaxMsgs),
		often: newViolation(CodeTooOften, promiseLimit,
			"{job|jobs} of %s {was|were} delivered more often than the consumer allows", c.Target),
		never: newViolation(CodeNeverSent, promiseLog, "{job|jobs} of %s {was|were} never sent", c.Target),
		failed: newViolation(CodeFailedPresent, promiseOutcome,
			"{job|jobs} of %s {exists|exist} although every attempt to send {it|them} had certainly failed", c.Target),
		twice: newViolation(CodeDuplicated, promiseLog,
			"{job|jobs} of %s {was|were} sent once and {has|have} two sequences", c.Target),
		accepted: newViolation(CodeAcceptedAgain, promiseDedup,
			"{job|jobs} {was|were} published again to %s within its window of %g s, and accepted as new", c.Target,
			seconds(dedupWindow)),
		sequence: newViolation(CodeWrongSequence, promiseLog,
			"{ack|acks} named a sequence of %s that another job had", c.Target),
	}
	for op := range operations(h, c.Target, history.Publish) {
		j := q.jobs[op.Value]
		if j == nil {
			j = &job{op: op, by: map[string]*handling{}}
			q.jobs[op.Value] = j
			q.order = append(q.order, j)
		}
		j.attempts++
		if op.Outcome != history.Failed && !op.Dup {
			j.possible++
		}
		if op.Outcome == history.OK && j.op.Outcome != history.OK {
			j.op = op
		}
	}
	return q
}

// saw enters that a job was at a sequence. where is a client, or the stream at the end.
func (q *queue) saw(id, key string, seq uint64, at int64, where string) {
	j := q.jobs[id]
	if j == nil {
		q.never.add(atTime(at), "%s had %q at sequence %d, which no client sent", where, id, seq)
		return
	}
	if otherKey(j.op.Key, key) {
		q.subject.add(atOps(j.op), "%q was published to %s; %s had it under %s", id, j.op.Key, where, key)
	}
	switch {
	case j.seq == 0:
		j.seq = seq
		if j.possible == 0 {
			q.failed.add(atOps(j.op), "the job of publish %d, which failed (%s), was at sequence %d (%s)", j.op.ID,
				orDash(j.op.Err), seq, where)
		}
	case j.seq == seq || j.again:
	case j.possible > 1:
		j.again = true
		q.restored++
	default:
		j.again = true
		q.twice.add(atOps(j.op), "%q, sent once, was at sequence %d and at %d (%s)", id, j.seq, seq, where)
	}
}

// account compares the publishers' acks with where the jobs were seen, and how often they were
// delivered with the limit. It counts the jobs that reached the limit.
func (q *queue) account(c WorkQueue, end int64, faults []history.FaultRun) (exhausted int) {
	for _, j := range q.order {
		at, acked := atOps(j.op), j.op.Outcome == history.OK
		if acked {
			q.missing.total++
			if j.seq != 0 && !j.again && j.seq != j.op.Seq {
				q.sequence.add(at, "%q was acked at sequence %d and was at %d", j.op.Value, j.op.Seq, j.seq)
			}
		}
		done := int64(0) // when the last consumer confirmed an ack
		for _, name := range c.consumers() {
			x := j.by[name]
			if x == nil {
				x = &handling{}
			}
			if done = max(done, x.done); x.done == 0 {
				done = math.MaxInt64
			}
			switch {
			case j.stored:
			case x.times == 0 && (acked || j.seq != 0):
				q.missing.add(at, "%q, acked at sequence %d, was never delivered%s and is not in the stream", j.op.Value,
					j.op.Seq, toConsumer(name))
			case c.MaxDeliver > 0 && x.times >= c.MaxDeliver && !x.taken:
				q.unacked.add(at, "%q at sequence %d had reached max_deliver (%d) without an ack%s; it is not in the stream",
					j.op.Value, j.seq, c.MaxDeliver, toConsumer(name))
			case x.times > 0 && !x.taken:
				q.unacked.add(at, "%q was delivered at sequence %d, and no ack of it was taken%s; it is not in the stream",
					j.op.Value, j.seq, toConsumer(name))
			}
			switch {
			case c.MaxDeliver == 0 || j.again || x.times < c.MaxDeliver:
			case x.times == c.MaxDeliver:
				exhausted++
			default:
				q.often.add(at, "%q was delivered %d {time|times}%s, and %d {is|are} allowed", j.op.Value, x.times,
					toConsumer(name), c.MaxDeliver)
			}
		}
		if j.stored && !j.again && done < math.MaxInt64 && removedBy(done, faults) < end {
			q.kept.add(at, "%q is still at sequence %d, %.3f s after its last ack was confirmed", j.op.Value, j.seq,
				seconds(end-done))
		}
	}
	return exhausted
}

// LateRemoval is how long a job may stay in its stream if it is acknowledged during a fault.
const LateRemoval = time.Duration(semantics.JobRemovalNearFault)

// removedBy returns when a job must have left the stream whose last ack was confirmed at done.
func removedBy(done int64, faults []history.FaultRun) int64 {
	for _, f := range faults {
		if done > f.Decided-semantics.AckBeforeFault && done < f.Until()+semantics.JobRemoval {
			return done + int64(LateRemoval)
		}
	}
	return done + semantics.JobRemoval
}

func toConsumer(name string) string {
	if name == "" {
		return ""
	}
	return " (consumer " + name + ")"
}

// most is how many jobs the stream certainly had at once: each from its ack to its publisher until
// the last consumer was first given it. Times with more than the limit are violations.
func (q *queue) most(c WorkQueue, end int64) (most int) {
	type change struct {
		at  int64
		now int
	}
	var changes []change
	for _, j := range q.order {
		given := int64(0)
		for _, name := range c.consumers() {
			if x := j.by[name]; x != nil {
				given = max(given, x.first)
			} else {
				given = end
			}
		}
		if j.op.Outcome == history.OK && !j.again && given > j.op.Complete {
			changes = append(changes, change{j.op.Complete, 1}, change{given, -1})
		}
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.now, b.now)) })
	stored := 0
	for _, x := range changes {
		stored += x.now
		most = max(most, stored)
		if x.now > 0 && stored > c.MaxMsgs {
			q.full.add(atTime(x.at), "%s had at least %d {job|jobs}", c.Target, stored)
		}
	}
	return most
}

func (c WorkQueue) corruptions() []Corruption {
	all := []Corruption{
		{"lose-job", Fail, CodeAckedMissing, "two jobs that were acked by a worker", c.loseJob},
		{"lose-unacked", Fail, CodeUnackedMissing, "a job that is no longer in the stream", c.loseUnacked},
		{"redeliver-acked", Fail, CodeRedelivered, "a confirmed ack of a worker", c.redeliverJob},
		{"deliver-never-sent", Fail, CodeNeverSent, "a delivered job", c.addDelivery(func(d *history.Delivery) {
			d.Value = neverSent
		})},
		{"fork-job", Fail, CodeDuplicated, "a delivered job", c.addDelivery(func(*history.Delivery) {})},
		{"fail-present", Fail, CodeFailedPresent, "an acked job that was delivered", c.changeJob(failCertainly)},
		{"keep-acked", Fail, CodeNotRemoved, "a job that was acknowledged early", c.keepJob},
		{"misplace-ack", Fail, CodeWrongSequence, "an acked job that was delivered",
			c.changeJob(func(op *history.Op) { op.Seq += 1 << 40 })},
		{"accept-again", Fail, CodeAcceptedAgain, "a job that was published again", c.acceptAgain},
	}
	if c.MaxDeliver > 0 {
		all = append(all, Corruption{"deliver-too-often", Fail, CodeTooOften, "a job that a worker refused",
			c.deliverTooOften})
	}
	if c.MaxMsgs > 0 {
		all = append(all, Corruption{"overfill", Fail, CodeOverLimit, "an acked job", c.overfill})
	}
	return all
}

// pickJob picks a delivery of a job that was published once, and fits.
func (c WorkQueue) pickJob(h *history.History, rng *rand.Rand, fits func(d *history.Delivery) bool) int {
	jobs := c.queue(h).jobs
	return pick(rng, h.Deliveries, func(d *history.Delivery) bool {
		return d.Target == c.Target && d.Kind == kindPull && sentOnce(jobs[d.Value]) && fits(d)
	})
}

// sentOnce reports whether j was published once: other jobs may have been stored twice.
func sentOnce(j *job) bool { return j != nil && j.attempts == 1 }

// deliverTooOften delivers a refused job again and again.
func (c WorkQueue) deliverTooOften(h *history.History, rng *rand.Rand) string {
	i := c.pickJob(h, rng, func(d *history.Delivery) bool { return d.Said == saidNak })
	if i < 0 {
		return ""
	}
	h.Deliveries = append(slices.Clone(h.Deliveries), slices.Repeat(h.Deliveries[i:i+1], c.MaxDeliver)...)
	return fmt.Sprintf("delivered job %q %d more times", h.Deliveries[i].Value, c.MaxDeliver)
}

// overfill stores more jobs than the stream takes, and delivers them later.
func (c WorkQueue) overfill(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Ops, func(op *history.Op) bool { return acked(op, c.Target, history.Publish) })
	if i < 0 {
		return ""
	}
	h.Deliveries = slices.Clone(h.Deliveries)
	for n := range c.MaxMsgs + 1 {
		op := h.Ops[i]
		op.Value, op.Seq = fmt.Sprintf("more-%d", n), 1<<40+uint64(n)
		addOp(h, op)
		for _, name := range c.consumers() {
			h.Deliveries = append(h.Deliveries, history.Delivery{Client: "a worker", Kind: kindPull, Target: c.Target,
				Consumer: name, Key: op.Key, Value: op.Value, Seq: op.Seq, Count: 1, Asked: op.Complete, At: op.Complete + 1,
				Ack: history.OK, Acked: op.Complete + 2})
		}
	}
	return fmt.Sprintf("stored %d more jobs at once", c.MaxMsgs+1)
}

// keepJob leaves a job in the stream that every consumer has acknowledged.
func (c WorkQueue) keepJob(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	stored, done := map[string]bool{}, map[string]map[string]bool{} // the consumers that are done with a job
	faults := history.Faults(h)
	for _, it := range rb.items {
		stored[it.Value] = true
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.confirmed(d) && removedBy(d.Acked, faults) < rb.drain.At {
			if done[d.Value] == nil {
				done[d.Value] = map[string]bool{}
			}
			done[d.Value][d.Consumer] = true
		}
	}
	i := c.pickJob(h, rng, func(d *history.Delivery) bool {
		return len(done[d.Value]) == len(c.consumers()) && !stored[d.Value]
	})
	if i < 0 {
		return ""
	}
	d := h.Deliveries[i]
	h.Items = append(slices.Clone(h.Items), history.Item{Target: c.Target, Seq: d.Seq, Key: d.Key, Value: d.Value})
	changeDrain(h, c.Target, func(d *history.Drain) { d.Items++ })
	return fmt.Sprintf("left job %q in the stream, which every consumer had acknowledged", d.Value)
}

// confirmed reports whether a worker's ack, or its order to terminate the job, was confirmed.
func (c WorkQueue) confirmed(d *history.Delivery) bool {
	return d.Target == c.Target && d.Kind == kindPull && d.Ack == history.OK && d.Said != saidNak
}

// loseUnacked makes every ack of a job fail that is not in the stream.
func (c WorkQueue) loseUnacked(h *history.History, rng *rand.Rand) string {
	stored := map[string]bool{}
	for _, it := range h.Items {
		stored[it.Value] = stored[it.Value] || it.Target == c.Target
	}
	i := c.pickJob(h, rng, func(d *history.Delivery) bool { return !stored[d.Value] })
	if i < 0 {
		return ""
	}
	id := h.Deliveries[i].Value
	changeAll(&h.Deliveries, func(d *history.Delivery) bool { return d.Target == c.Target && d.Value == id },
		func(d *history.Delivery) { d.Ack, d.Acked = history.Failed, 0 })
	return fmt.Sprintf("made the acks of job %q fail, which is not in the stream", id)
}

// loseJob removes an acked job from every worker and from the stream.
func (c WorkQueue) loseJob(h *history.History, rng *rand.Rand) string {
	acked, handled := c.queue(h).jobs, map[string]bool{}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; d.Target == c.Target && d.Ack == history.OK {
			handled[d.Value] = true
		}
	}
	i := c.pickJob(h, rng, func(d *history.Delivery) bool { return acked[d.Value].op.Outcome == history.OK })
	if i < 0 || len(handled) < 2 {
		return ""
	}
	id := h.Deliveries[i].Value
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool { return d.Target == c.Target && d.Value == id })
	removeItem(h, rng, func(it *history.Item) bool { return it.Target == c.Target && it.Value == id })
	return fmt.Sprintf("removed job %q from all workers and from the stream", id)
}

func (c WorkQueue) redeliverJob(h *history.History, rng *rand.Rand) string {
	return redeliver(h, rng, func(d *history.Delivery) bool { return d.Target == c.Target && d.Kind == kindPull })
}

// addDelivery delivers a job, or a changed one, at another sequence too.
func (c WorkQueue) addDelivery(f func(d *history.Delivery)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		i := c.pickJob(h, rng, func(*history.Delivery) bool { return true })
		if i < 0 {
			return ""
		}
		d := h.Deliveries[i]
		d.Seq, d.Ack, d.Acked = d.Seq+1<<40, history.Unknown, 0
		f(&d)
		h.Deliveries = append(slices.Clone(h.Deliveries), d)
		return fmt.Sprintf("delivered job %q to %s, at sequence %d", d.Value, d.Client, d.Seq)
	}
}

// changeJob changes the publish of a delivered job.
func (c WorkQueue) changeJob(f func(op *history.Op)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		delivered, jobs := map[string]bool{}, c.queue(h).jobs
		for _, d := range h.Deliveries {
			delivered[d.Value] = delivered[d.Value] || d.Target == c.Target && d.Kind == kindPull
		}
		return change(rng, &h.Ops, func(op *history.Op) bool {
			return acked(op, c.Target, history.Publish) && delivered[op.Value] && sentOnce(jobs[op.Value])
		}, func(op *history.Op) string {
			f(op)
			return fmt.Sprintf("changed publish %d of job %q", op.ID, op.Value)
		})
	}
}
