package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// DeliveryTimes judges when the durable consumers of a stream deliver. A message without an answer
// comes again once the backoff of that attempt is over, and not before. A paused consumer delivers
// nothing.
type DeliveryTimes struct {
	Target string `json:"target"` // as in Delivery.Target
	// BackOffSeconds are the consumers' waits after the first delivery, the second and so on; the last
	// one repeats. Empty means that the waits are not judged.
	BackOffSeconds []float64 `json:"back_off_seconds,omitempty"`
	// fewer pauses are Inconclusive; 0 means any number
	MinPauses int `json:"min_pauses,omitempty"`
}

// Name implements Checker.
func (DeliveryTimes) Name() string { return "delivery-times" }

func (c DeliveryTimes) judge(h *history.History) (judgement, error) {
	early := newViolation(CodeTooEarly, promiseBackOff,
		"{message|messages} of %s {was|were} delivered again before {its|their} backoff was over", c.Target)
	paused := newViolation(CodePaused, promisePause,
		"{message|messages} of %s {was|were} delivered by a paused consumer", c.Target)
	pauses, err := c.pauses(h)
	if err != nil {
		return judgement{}, err
	}
	delivered, waits := 0, 0
	for _, p := range c.pairs(h) {
		waits++
		if p.again.At < p.first.Asked+p.wait {
			early.add(atTime(p.again.At), "%q (sequence %d) came to %s %.3f s after delivery %d was asked for; the backoff is "+
				"%g s", p.again.Value, p.again.Seq, p.again.Client, seconds(p.again.At-p.first.Asked), p.first.Count,
				seconds(p.wait))
		}
	}
	for i := range h.Deliveries {
		d := &h.Deliveries[i]
		if !c.takes(d) {
			continue
		}
		delivered++
		for _, p := range pauses {
			if d.Consumer == p.consumer && d.Asked > p.From && d.At < p.To {
				paused.add(atTime(d.At), "%q (sequence %d) came to %s %.3f s before the pause ended", d.Value, d.Seq, d.Client,
					seconds(p.To-d.At))
			}
		}
	}
	j := judgement{
		figures:    []Figure{count("waits", waits), count("pauses", len(pauses)), count("deliveries", delivered)},
		violations: []*violation{early, paused},
		whyInconclusive: cmp.Or(tooFew(CodeTooFewArrived, delivered, 1, "messages of %s were delivered", c.Target),
			tooFew(CodeTooFewEvents, len(pauses), c.MinPauses, "pauses of the consumers of %s were confirmed", c.Target)),
		passReason: fmt.Sprintf("%s of %s came no earlier than the backoff allows, and no message was delivered during %s.",
			text.Count(waits, "{redelivery|redeliveries}"), c.Target, text.Count(len(pauses), "{pause|pauses}")),
	}
	if len(c.BackOffSeconds) > 0 && j.whyInconclusive == nil {
		j.whyInconclusive = tooFew(CodeTooFewArrived, waits, 1, "messages of %s were redelivered after getting no ack",
			c.Target)
	}
	return j, nil
}

func (c DeliveryTimes) takes(d *history.Delivery) bool {
	return d.Target == c.Target && d.Kind == kindPull
}

// pause is a time in which a consumer certainly was paused.
type pause struct {
	Span

	consumer string
}

func (c DeliveryTimes) pauses(h *history.History) (all []pause, err error) {
	for op := range operations(h, c.Target, history.Pause) {
		d, err := time.ParseDuration(op.Value)
		if err != nil {
			return nil, inconclusive(CodeBadRecord, "Pause %d has no duration: %q.", op.ID, op.Value)
		}
		p := pause{Span{op.Complete + semantics.PauseSpreads, op.Invoke + int64(d) - semantics.ClockSlack}, op.Key}
		if op.Outcome == history.OK && p.From < p.To {
			all = append(all, p)
		}
	}
	return all, nil
}

// repeated is an unanswered delivery and the next one of that message, with the least time between.
type repeated struct {
	first, again *history.Delivery
	wait         int64
}

func (c DeliveryTimes) pairs(h *history.History) (all []repeated) {
	if len(c.BackOffSeconds) == 0 {
		return nil
	}
	type attempt struct {
		consumerMessage
		count uint64
	}
	unanswered := map[attempt]*history.Delivery{}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.takes(d) && d.Said == "" && d.Asked > 0 && d.Count > 0 {
			unanswered[attempt{messageOf(d), d.Count}] = d
		}
	}
	for i := range h.Deliveries {
		d := &h.Deliveries[i]
		if first := unanswered[attempt{messageOf(d), d.Count - 1}]; c.takes(d) && first != nil {
			wait := c.BackOffSeconds[min(int(first.Count), len(c.BackOffSeconds))-1]
			all = append(all, repeated{first, d, nanos(wait)})
		}
	}
	return all
}

func (c DeliveryTimes) corruptions() (all []Corruption) {
	if len(c.BackOffSeconds) > 0 {
		all = append(all, Corruption{"hurry", Fail, CodeTooEarly, "a message that came again without an answer", c.hurry})
	}
	if c.MinPauses > 0 {
		all = append(all, Corruption{"ignore-pause", Fail, CodePaused, "a pause and a delivery", c.ignorePause})
	}
	return all
}

// hurry delivers a message again as soon as the one before it was asked for.
func (c DeliveryTimes) hurry(h *history.History, rng *rand.Rand) string {
	h.Deliveries = slices.Clone(h.Deliveries)
	pairs := c.pairs(h)
	if len(pairs) == 0 {
		return ""
	}
	p := pairs[rng.IntN(len(pairs))]
	p.again.At = p.first.Asked + 1
	return fmt.Sprintf("delivered sequence %d again without its backoff", p.again.Seq)
}

func (c DeliveryTimes) ignorePause(h *history.History, rng *rand.Rand) string {
	pauses, err := c.pauses(h)
	if err != nil || len(pauses) == 0 {
		return ""
	}
	return change(rng, &h.Deliveries, c.takes, func(d *history.Delivery) string {
		d.Consumer, d.Asked, d.At = pauses[0].consumer, pauses[0].From+1, pauses[0].From+2
		d.Count = 0 // it is no repetition
		return fmt.Sprintf("delivered sequence %d in a pause", d.Seq)
	})
}
