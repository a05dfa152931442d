package check

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file implements the checker ConsumerDelivery. The rules themselves are in package ledger, which derives from
// the history one entry for each message that the stream may have stored, and the configurations that the
// stream and its consumers had over time. The exact time of a change is unknown, so a condition is tested against
// every configuration that may have been active in a period, or against any of them.
//
// A message that the consumer's filters selected, but that never arrived, fails the check only if its delivery was
// certain to be due and to arrive. Otherwise it is counted as excused.
//
// Test clients belong to the harness, and record every delivery. The application is the user's program, and may
// stop reading at any time. The read-back is what the stream held after the workload. For a consumer, the run ends at
// WaitedUntil, when its clients gave up waiting for messages.

// Codes of [ConsumerDelivery].
const (
	CodeNotDelivered  = "not-delivered"
	CodeOutsideFilter = "outside-filter"
	CodeConsumerGone  = "consumer-gone"
)

const promiseFilter = "NATS (JetStream documentation, consumers): a consumer delivers the messages that match its " +
	"filters, as they are stored, and no others. With headers_only it leaves their payloads out."

// ConsumerDelivery checks a consumer against its recorded configuration, including changes made by
// operator actions. It verifies that:
//   - every stored message that matches the filters is delivered, unless the stream may have
//     removed it first;
//   - deliveries respect the filters, the start position, headers_only and max_deliver;
//   - redeliveries are neither early nor late, and do not follow a confirmed ack;
//   - the consumer exists at the end with its latest configuration, unless it was deleted or may
//     have expired.
//
// A fault can drop a delivery in transit, so a message sent during a fault is required only if the
// consumer must redeliver it. For the application's streams, only the ack floor is checked.
type ConsumerDelivery struct {
	Target   string `json:"target"` // the stream
	Consumer string `json:"consumer"`
	// Partly allows a pass even if the consumer was not required to deliver everything by the end of
	// the run. Without it, such a run is inconclusive.
	Partly bool `json:"partly,omitempty"`
}

// Name implements Checker.
func (ConsumerDelivery) Name() string { return "consumer-delivery" }

// consumer returns the consumer's ledger, or an inconclusive error if the history lacks the
// evidence.
//
// The consumer of an application's stream only has to be known. Any other consumer must have been read only by test
// clients, and its stream must have been described a second time, at the end of the run.
func (c ConsumerDelivery) consumer(h *history.History) (*ledger.Consumer, error) {
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return nil, err
	}
	consumer := s.Consumers[c.Consumer]
	switch {
	case consumer != nil && s.App:
	case consumer == nil || !consumer.OnlyTestReaders || !consumer.Configs.Ever(semantics.Since(0), ledger.AnyConfig):
		return nil, inconclusive(CodeNoOps, "No test client read the consumer %s/%s.", c.Target, c.Consumer)
	// Equal times mean that the stream was described only once.
	case s.Final.At == s.Initial.At || s.Final.Status == history.StreamSilence:
		return nil, inconclusive(CodeUnanswered, "No node described %s at the end: %s", c.Target, orDash(s.Final.Err))
	}
	consumer.Load()
	return consumer, nil
}

func (c ConsumerDelivery) judge(h *history.History) (judgement, error) {
	consumer, err := c.consumer(h)
	if err != nil {
		return judgement{}, err
	}
	name := c.Target + "/" + c.Consumer
	missing := newViolation(CodeNotDelivered, promiseConsumer,
		"stored {message|messages} that {matches|match} the filters of the consumer %s never reached it", name)
	if consumer.Stream.App {
		return judgeAckFloor(consumer, name), nil
	}
	excused := 0
	abandoned := notRedelivered(name)
	for _, e := range consumer.Stream.Entries {
		switch {
		case consumer.Abandoned(e): // it arrived, but a required redelivery never followed
			abandon(abandoned, consumer.ByEntry[e][len(consumer.ByEntry[e])-1], consumer.WaitedUntil)
		case e.Seq == 0 || consumer.ByValue[e.Value]: // never seen in this stream, or delivered
		case consumer.HadToDeliver(e):
			missing.add(entryMoment(e), "%q (%s) was stored at sequence %d and was never delivered; %s", e.Value, e.Subject,
				e.Seq, presenceNote(e))
		case consumer.MustSelect(e, e.Stored.To): // the filters selected it when it was stored
			excused++
		}
	}
	missing.total = missing.count + excused + len(consumer.ByEntry)
	j := judgement{
		figures: []Figure{count("messages", len(consumer.ByEntry)), count("deliveries", len(consumer.Deliveries)),
			count("excused", excused)},
		violations: slices.Concat([]*violation{judgeConsumerState(consumer, name), missing, abandoned},
			judgeDeliveries(consumer, name), []*violation{lateRedelivery(consumer, name)}),
		passReason: fmt.Sprintf("%s delivered %s: all that it had to deliver, and none outside its filters.", name,
			text.Count(len(consumer.ByEntry), "{message|messages}")),
	}
	if excused > 0 {
		j.passReason += fmt.Sprintf(
			" It did not have to deliver %d more, because of limits, operator actions, its start position or its ack policy.",
			excused)
	}
	if consumer.RenewedAt > 0 {
		j.passReason += " The server deleted it during the run, and its reader created it again."
	}
	if why := consumer.WhyUnfinished(); why != "" && !c.Partly {
		j.whyInconclusive = inconclusive(CodeNotPromised, "Whether the consumer %s delivers everything: %s.", name, why)
	} else if len(consumer.Deliveries) == 0 {
		j.whyInconclusive = inconclusive(CodeNotPromised,
			"The deliveries of the consumer %s: it had no message to deliver in this run.", name)
	}
	return j, nil
}

// lateRedelivery reports a consumer that kept sending new messages for too long while a redelivery
// was due.
//
// The violation carries a delay: the period of the wait, and by how much it was too long. If the test machine
// stalled for that long, the result is inconclusive instead (stalled.go).
func lateRedelivery(c *ledger.Consumer, name string) *violation {
	v := newViolation(CodeLate, promiseBackOff, "")
	e, wait, length := c.OvertakenRedelivery()
	if excess := length - semantics.LateRedelivery; excess > 0 {
		v.reason = fmt.Sprintf("The consumer %s redelivered late: it sent new messages for %.1f s while a redelivery "+
			"was due.", name, seconds(length))
		v.add(moment{time: wait.From, delays: []delay{{Span: Span(wait), excess: excess}}},
			"%q (sequence %d) was due for redelivery, and had not come %.1f s later", e.Value, e.Seq, seconds(length))
	}
	return v
}

// judgeAckFloor checks that the ack floor of an application's consumer has not passed an unacked
// message. Complete delivery cannot be required, because the application may stop reading at any
// time.
func judgeAckFloor(c *ledger.Consumer, name string) judgement {
	skipped := newViolation(CodeNotDelivered, promiseConsumer,
		"{message|messages} {is|are} below the ack floor of the consumer %s, although no reader acknowledged {it|them}", name)
	for _, e := range c.Stream.Entries {
		if c.Skipped(e) {
			skipped.add(entryMoment(e), "%q (%s) was stored at sequence %d; %s", e.Value, e.Subject, e.Seq, presenceNote(e))
		}
	}
	return judgement{violations: []*violation{skipped},
		passReason: name + " did not move its ack floor past an unacknowledged message."}
}

// presenceNote says, for a violation's text, whether an undelivered message is still in the stream.
func presenceNote(e *ledger.Entry) string {
	if e.InReadBack {
		return "the stream still has it"
	}
	return "the stream no longer has it"
}

// judgeConsumerState checks the consumer's final state. The consumer must exist with its latest
// configuration unless it was deleted or may have expired, and a deleted consumer must not
// reappear.
func judgeConsumerState(c *ledger.Consumer, name string) *violation {
	v := newViolation(CodeConsumerGone, promiseMetadata, "")
	end := semantics.Since(c.WaitedUntil)
	existsAtEnd, recreatedByReader := c.State != nil, c.RenewedAt > 0
	switch changed := changedSettings(c); {
	case !existsAtEnd && c.Configs.Always(end, ledger.AnyConfig) && !c.MayHaveExpired():
		v.reason = fmt.Sprintf("The consumer %s is gone, although no client deleted it.", name)
		if c.Configs.Latest().InactiveThreshold > 0 {
			v.reason += " It had not been without a reader for its inactive_threshold."
		}
	case recreatedByReader && !c.MayHaveExpired():
		v.reason = fmt.Sprintf("The consumer %s was gone, although it had not been without a reader for its "+
			"inactive_threshold.", name)
		v.add(atTime(c.RenewedAt), "its reader created it again")
		return v
	case existsAtEnd && !c.Configs.Ever(end, ledger.AnyConfig):
		v.code = CodeCameBack
		v.reason = fmt.Sprintf("The consumer %s exists again, although it was deleted.", name)
	case len(changed) > 0:
		v.code = CodeConfigChanged
		v.reason = fmt.Sprintf("The consumer %s has another configuration than it was last "+
			"given.", name)
		v.add(atTime(c.WaitedUntil), "%s", strings.Join(changed, "; "))
		return v
	default:
		return v
	}
	v.add(atTime(c.WaitedUntil), "%s has %s at the end", c.Stream.Target,
		text.Count(len(c.Stream.Final.Consumers), "{consumer|consumers}"))
	return v
}

// consumerDefaults holds the effective values of consumer settings that are zero or absent.
var consumerDefaults = settings{"deliver_policy": `"all"`, "ack_policy": `"none"`, "max_deliver": "-1"}

// preservedConsumerSettings lists the consumer settings that must survive the run. It omits num_replicas,
// because a consumer's replicas follow the stream's.
var preservedConsumerSettings = strings.Fields(`deliver_policy opt_start_seq opt_start_time ack_policy ack_wait backoff
	max_deliver max_ack_pending filter_subject filter_subjects headers_only inactive_threshold mem_storage`)

// changedSettings describes how the consumer's final configuration differs from the last one it was
// given.
func changedSettings(c *ledger.Consumer) []string {
	has, given, ok := c.FinalConfigs()
	if !ok {
		return nil
	}
	of := func(config *semantics.ConsumerConfig) settings {
		text, _ := json.Marshal(config) // it was read from JSON
		return parseSettings(string(text))
	}
	return of(has).differences(of(given), consumerDefaults, preservedConsumerSettings)
}

// judgeDeliveries checks each delivery and reports the first rule that it breaks. The history does
// not show exactly when the server sent a message, so a delivery is accepted if any configuration
// between the publish and the arrival allows it.
func judgeDeliveries(c *ledger.Consumer, name string) []*violation {
	outside := newViolation(CodeOutsideFilter, promiseFilter,
		"{delivery|deliveries} of %s {was|were} outside its filters, or before its start", name)
	differs := newViolation(CodeDelivDiffers, promiseFilter,
		"{delivery|deliveries} of %s {differs|differ} from what was published", name)
	tooOften := newViolation(CodeTooOften, promiseLimit, "{delivery|deliveries} of %s exceeded its max_deliver", name)
	again := newViolation(CodeRedelivered, promiseConsumer,
		"{message|messages} {was|were} delivered by %s after {its|their} confirmed ack", name)
	early := newViolation(CodeTooEarly, promiseBackOff, "{message|messages} of %s {was|were} redelivered too early", name)
	for _, d := range c.Deliveries {
		// A delivery that matches no entry gets an empty one, so all configurations since time 0 count.
		e := cmp.Or(d.Entry, &ledger.Entry{})
		subject := d.Key
		at := atTime(d.At)
		during := semantics.Between(min(e.Stored.From, d.At), d.At)
		noKnownSender := e.Unexplained && e.Publish == nil // neither a publish nor a mirror or source explains it
		switch {
		case !c.MaySelect(subject, during):
			outside.add(at, "%s got sequence %d, which has the subject %s", d.Client, d.Seq, subject)
		case c.BeforeStart(d):
			outside.add(at, "%s got sequence %d, which is before the consumer's start", d.Client, d.Seq)
		case noKnownSender && !c.Stream.MayHold(e.Value): // MayHold allows for writers that the history lacks
			differs.add(at, "%s got %q at sequence %d, which no client sent", d.Client, d.Value, d.Seq)
		case otherKey(e.Subject, subject): // both are recorded, and differ
			differs.add(at, "%s got %q with the subject %s instead of %s", d.Client, d.Value, subject, e.Subject)
		case d.Bytes > 0 && !c.Configs.Ever(during, func(cfg *semantics.ConsumerConfig) bool { return !cfg.HeadersOnly }):
			differs.add(at, "%s got %d {byte|bytes} of payload with sequence %d, despite headers_only", d.Client, d.Bytes, d.Seq)
		case !c.Configs.Ever(during, func(cfg *semantics.ConsumerConfig) bool {
			return ledger.WithinMaxDeliver(cfg, d.Count)
		}):
			tooOften.add(at, "%s got sequence %d with a delivery count of %d", d.Client, d.Seq, d.Count)
		case c.ArrivedTooOften(d):
			tooOften.add(at, "%s got sequence %d once too often; the server counted %d {delivery|deliveries}", d.Client, d.Seq,
				d.Count)
		case c.AckedBefore(d):
			again.add(at, "%s got sequence %d, which was sent after its ack was confirmed", d.Client, d.Seq)
		case c.RedeliveredTooEarly(d):
			early.add(at, "%s got delivery %d of sequence %d too early", d.Client, d.Count, d.Seq)
		}
	}
	return []*violation{outside, differs, tooOften, again, early}
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c ConsumerDelivery) corruptions() []Corruption {
	return []Corruption{
		{Name: "drop-delivery", Verdict: Fail, Code: CodeNotDelivered, Needs: "a message that the consumer had to deliver",
			Apply: c.dropDelivery},
		{Name: "deliver-other-subject", Verdict: Fail, Code: CodeOutsideFilter, Needs: "a consumer with a filter",
			Apply: c.corruptDelivery(
				func(cfg *semantics.ConsumerConfig) bool { return !cfg.Selects(neverSent) },
				func(d *history.Delivery) { d.Key = neverSent })},
		{Name: "deliver-too-often", Verdict: Fail, Code: CodeTooOften, Needs: "a consumer with max_deliver",
			Apply: c.corruptDelivery(
				func(cfg *semantics.ConsumerConfig) bool { return cfg.MaxDeliver > 0 },
				func(d *history.Delivery) { d.Count = 1 << 40 })}, // beyond any max_deliver
		{Name: "deliver-payload", Verdict: Fail, Code: CodeDelivDiffers, Needs: "a consumer with headers_only",
			Apply: c.corruptDelivery(
				func(cfg *semantics.ConsumerConfig) bool { return cfg.HeadersOnly },
				func(d *history.Delivery) { d.Bytes++ })},
	}
}

// dropDelivery removes all deliveries of one message that the consumer had to deliver despite any
// faults.
func (c ConsumerDelivery) dropDelivery(h *history.History, rng *rand.Rand) string {
	consumer, err := c.consumer(h)
	if err != nil || c.Partly || consumer.Stream.App {
		return ""
	}
	i := pick(rng, consumer.Deliveries, func(d *ledger.Delivered) bool {
		return knownWithoutDelivery(d.Entry) && requiredDespiteFaults(consumer, d.Entry)
	})
	if i < 0 {
		return ""
	}
	gone := consumer.Deliveries[i].Entry
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
		return d.Target == c.Target && d.Consumer == c.Consumer && d.Value == gone.Value
	})
	return fmt.Sprintf("removed every delivery of sequence %d", gone.Seq)
}

// knownWithoutDelivery reports whether e is a test client's message whose sequence is known from
// the read-back or the publish ack. Only then can the checker notice that its deliveries are
// missing.
func knownWithoutDelivery(e *ledger.Entry) bool {
	if e == nil || ledger.IsForeign(e.Value) {
		return false
	}
	// The ack of a mirrored or sourced message has its sequence in the origin stream, not in this one.
	ackedHere := !e.IsCopy() && e.Publish != nil && e.Publish.Seq == e.Seq
	return e.InReadBack || ackedHere
}

// requiredDespiteFaults reports whether the consumer had to deliver e: the stream kept it until the
// end, the filters select it, and either no fault can have dropped it or it would have been
// redelivered.
func requiredDespiteFaults(c *ledger.Consumer, e *ledger.Entry) bool {
	finalLastSeq := c.Stream.Final.Last
	heldAtEnd := e.KeptUntil > c.WaitedUntil && e.Seq <= finalLastSeq
	if !heldAtEnd || !c.MustSelect(e, c.WaitedUntil) {
		return false
	}
	// The ledger also excuses a message because of a fault shortly before it was stored, hence the margin.
	return c.MustRedeliver(e) || !c.Stream.Unstable(semantics.Since(e.Stored.From-2*semantics.InTransit))
}

// corruptDelivery returns a corruption that appends a copy of a random delivery, modified by f. It
// applies only if fits is true for every configuration that the consumer had.
func (c ConsumerDelivery) corruptDelivery(fits func(*semantics.ConsumerConfig) bool,
	f func(*history.Delivery)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		consumer, err := c.consumer(h)
		if err != nil || consumer.Stream.App ||
			consumer.Configs.Ever(semantics.Since(0), func(cfg *semantics.ConsumerConfig) bool { return !fits(cfg) }) {
			return ""
		}
		d := *consumer.Deliveries[rng.IntN(len(consumer.Deliveries))].Delivery
		f(&d)
		h.Deliveries = append(slices.Clone(h.Deliveries), d)
		return fmt.Sprintf("changed a delivery of sequence %d", d.Seq)
	}
}
