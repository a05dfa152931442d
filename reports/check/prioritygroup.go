package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// PriorityGroup judges which client of a consumer gets the messages. With the policy pinned_client
// it is one client until the server pins another. With the policy overflow, clients that asked for
// a number of pending messages get some only while there are so many.
type PriorityGroup struct {
	Target   string `json:"target"`   // the stream
	Consumer string `json:"consumer"` // as in Delivery.Consumer
	Pinned   bool   `json:"pinned"`   // the policy is pinned_client; otherwise it is overflow
	// messages; fewer are Inconclusive, and so is a consumer that served one client only
	MinDeliveries int `json:"min_deliveries,omitempty" sparse:"true"`
}

// Name implements Checker.
func (PriorityGroup) Name() string { return "priority-group" }

func (c PriorityGroup) delivered(d *history.Delivery) bool {
	return d.Kind == kindPull && d.Target == c.Target && d.Consumer == c.Consumer
}

func (c PriorityGroup) judge(h *history.History) (judgement, error) {
	var ds []*history.Delivery
	served := map[string]int{}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.delivered(d) {
			ds = append(ds, d)
			served[d.Client]++
		}
	}
	slices.SortStableFunc(ds, func(a, b *history.Delivery) int { return cmp.Compare(a.At, b.At) })
	j := judgement{
		figures: []Figure{count("deliveries", len(ds)), count("clients", len(served))},
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewArrived, len(ds), max(c.MinDeliveries, 1), "messages of %s were delivered by %s", c.Target,
				c.Consumer),
			tooFew(CodeTooFewClients, len(served), 2, "clients of %s got messages", c.Consumer)),
	}
	if c.Pinned {
		c.judgePins(ds, &j)
	} else {
		c.judgeOverflow(ds, &j)
	}
	return j, nil
}

// judgePins demands that each pin belongs to one client, and that no earlier one comes back.
func (c PriorityGroup) judgePins(ds []*history.Delivery, j *judgement) {
	wrong := newViolation(CodeNotItsTurn, promisePinned,
		"{message|messages} of %s went to a client that was not pinned", c.Consumer)
	wrong.total = len(ds)
	type pin struct {
		*history.Delivery       // the first one
		replaced          int64 // when the next pin was first seen; 0 for the present one
	}
	pins := map[string]*pin{}
	var now *pin
	for _, d := range ds {
		p := pins[d.Pin]
		switch {
		case d.Pin == "":
			wrong.add(atTime(d.At), "%s got %q without a pin", d.Client, d.Value)
		case p == nil:
			p = &pin{Delivery: d}
			pins[d.Pin] = p
			if now != nil {
				now.replaced = d.At
			}
			now = p
		case p.Client != d.Client:
			wrong.add(atTime(d.At), "%s got %q with the pin of %s", d.Client, d.Value, p.Client)
		case p.replaced != 0 && d.At > p.replaced+semantics.PinInTransit:
			wrong.add(atTime(d.At), "%s got %q %.3f s after %s had been pinned instead", d.Client, d.Value,
				seconds(d.At-p.replaced), now.Client)
		}
	}
	j.figures = append(j.figures, count("pins", len(pins)))
	j.violations = []*violation{wrong}
	j.passReason = fmt.Sprintf("%s pinned a client %s. Only the pinned client got messages, %d in all.", c.Consumer,
		text.Count(len(pins), "{time|times}"), len(ds))
}

// judgeOverflow demands that enough messages were pending for each client that asked for a number.
func (c PriorityGroup) judgeOverflow(ds []*history.Delivery, j *judgement) {
	early := newViolation(CodeNotItsTurn, promiseOverflow,
		"{message|messages} of %s went to a client too early", c.Consumer)
	for _, d := range ds {
		if d.MinPending == 0 {
			continue
		}
		early.total++
		if pending := d.Pending + 1; pending < d.MinPending {
			early.add(atTime(d.At), "%s got %q while %d {message|messages} {was|were} pending, and had asked for %d", d.Client,
				d.Value, pending, d.MinPending)
		}
	}
	j.figures = append(j.figures, count("overflow", early.total))
	j.violations = []*violation{early}
	j.whyInconclusive = cmp.Or(j.whyInconclusive,
		tooFew(CodeTooFewArrived, min(early.total, len(ds)-early.total), 1,
			"messages of %s went to one of the two kinds of clients", c.Consumer))
	j.passReason = text.Sprintf(
		"Of %d {message|messages} of %s, %d went to clients that help while enough are pending, and none too early.", len(ds),
		c.Consumer, early.total)
}

func (c PriorityGroup) corruptions() []Corruption {
	if !c.Pinned {
		return []Corruption{{"serve-early", Fail, CodeNotItsTurn, "a message to a client that helps",
			func(h *history.History, rng *rand.Rand) string {
				return change(rng, &h.Deliveries, func(d *history.Delivery) bool { return c.delivered(d) && d.MinPending > 1 },
					func(d *history.Delivery) string {
						d.Pending = 0
						return fmt.Sprintf("gave %s the last pending message", d.Client)
					})
			}}}
	}
	return []Corruption{
		{"share-pin", Fail, CodeNotItsTurn, "two messages to one client", func(h *history.History, rng *rand.Rand) string {
			times := map[string]int{}
			for i := range h.Deliveries {
				times[h.Deliveries[i].Pin]++
			}
			return change(rng, &h.Deliveries, func(d *history.Delivery) bool { return c.delivered(d) && times[d.Pin] > 1 },
				func(d *history.Delivery) string {
					d.Client += " (another one)"
					return fmt.Sprintf("gave %q to %s", d.Value, d.Client)
				})
		}},
		{"keep-pin", Fail, CodeNotItsTurn, "two pins", c.keepPin},
	}
}

// keepPin delivers another message to a client that was pinned before, long after it was replaced.
func (c PriorityGroup) keepPin(h *history.History, _ *rand.Rand) string {
	var first *history.Delivery
	last := int64(0)
	pins := map[string]bool{}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.delivered(d) {
			if first == nil || d.At < first.At {
				first = d
			}
			last, pins[d.Pin] = max(last, d.At), true
		}
	}
	if len(pins) < 2 {
		return ""
	}
	late := *first
	late.At = last + 2*semantics.PinInTransit
	h.Deliveries = append(slices.Clone(h.Deliveries), late)
	return fmt.Sprintf("gave %q to %s again, which was pinned first", late.Value, late.Client)
}
