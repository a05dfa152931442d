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
)

// Codes of [ConsumerDelivery].
const (
	CodeNotDelivered  = "not-delivered"
	CodeOutsideFilter = "outside-filter"
	CodeConsumerGone  = "consumer-gone"
)

const promiseFilter = "NATS (JetStream documentation, consumers): a consumer delivers the messages that match its " +
	"filters, as they are stored, and no others. With headers_only it leaves their payloads out."

// ConsumerDelivery judges a consumer by its own configuration, and by what operator actions
// made of it. Every message of its filters must arrive, unless the stream may have removed it
// first. During a fault that holds only for a consumer that delivers again what was not
// acknowledged.
type ConsumerDelivery struct {
	Target   string `json:"target"` // the stream
	Consumer string `json:"consumer"`
	// Partly passes although the consumer need not have delivered everything by the end.
	Partly bool `json:"partly,omitempty"`
}

// Name implements Checker.
func (ConsumerDelivery) Name() string { return "consumer-delivery" }

func (c ConsumerDelivery) consumer(h *history.History) (*ledger.Consumer, error) {
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return nil, err
	}
	m := s.Consumers[c.Consumer]
	switch {
	case m != nil && s.App:
	case m == nil || !m.Read || !m.Configs.Ever(semantics.Since(0), ledger.AnyConfig):
		return nil, inconclusive(CodeNoOps, "No test client read the consumer %s/%s.", c.Target, c.Consumer)
	case s.Last.At == s.First.At || s.Last.Status == history.StreamSilence:
		return nil, inconclusive(CodeUnanswered, "No node described %s at the end: %s", c.Target, orDash(s.Last.Err))
	}
	m.Load()
	return m, nil
}

func (c ConsumerDelivery) judge(h *history.History) (judgement, error) {
	m, err := c.consumer(h)
	if err != nil {
		return judgement{}, err
	}
	name := c.Target + "/" + c.Consumer
	missing := newViolation(CodeNotDelivered, promiseConsumer,
		"stored messages that match the filters of the consumer %s never reached it", name)
	if m.Stream.App {
		return judgeAckFloor(m, name), nil
	}
	excused, abandoned := 0, notRedelivered(name)
	for _, e := range m.Stream.Entries {
		switch {
		case m.Abandoned(e):
			abandon(abandoned, m.ByEntry[e][len(m.ByEntry[e])-1], m.End)
		case e.Seq == 0 || m.ByValue[e.Value]: // what a copy lacks is no fault of its consumers
		case m.Owes(e):
			missing.add(atEntry(e), "%q (%s) was stored at sequence %d and was never delivered; %s", e.Value, e.Subject,
				e.Seq, fate(e))
		case m.Wants(e, e.To):
			excused++
		}
	}
	missing.of = missing.count + excused + len(m.ByEntry)
	j := judgement{
		figures: []Figure{count("messages", len(m.ByEntry)), count("deliveries", len(m.Deliveries)),
			count("excused", excused)},
		broken: slices.Concat([]*violation{existence(m, name), missing, abandoned}, judgeDeliveries(m, name),
			[]*violation{lateRedelivery(m, name)}),
		pass: fmt.Sprintf("%s delivered %d messages: all that it owed, and none outside its filters.", name,
			len(m.ByEntry)),
	}
	if excused > 0 {
		j.pass += fmt.Sprintf(" It did not owe %d more: limits, operator actions, its start or its ack policy explain them.",
			excused)
	}
	if m.Renewed > 0 {
		j.pass += " The server deleted it during the run, and its reader created it again."
	}
	if why := m.Unfinished(); why != "" && !c.Partly {
		j.doubt = inconclusive(CodeNotPromised, "Whether the consumer %s delivers everything: %s.", name, why)
	} else if len(m.Deliveries) == 0 {
		j.doubt = inconclusive(CodeNotPromised, "The deliveries of the consumer %s: it owed no message in this run.", name)
	}
	return j, nil
}

// lateRedelivery finds a consumer that kept sending new messages while a redelivery was due.
func lateRedelivery(c *ledger.Consumer, name string) *violation {
	v := newViolation(CodeLate, promiseBackOff, "")
	e, wait, length := c.OvertakenRedelivery()
	if excess := length - semantics.LateRedelivery; excess > 0 {
		v.reason = fmt.Sprintf("The consumer %s redelivered late: it sent new messages for %.1f s while a redelivery "+
			"was due.", name, seconds(length))
		v.add(moment{time: wait.From, delays: []delay{{Span(wait), excess}}},
			"%q (sequence %d) was due for redelivery, and had not come %.1f s later", e.Value, e.Seq, seconds(length))
	}
	return v
}

// judgeAckFloor judges a consumer of the application, which may stop reading at any time.
func judgeAckFloor(c *ledger.Consumer, name string) judgement {
	skipped := newViolation(CodeNotDelivered, promiseConsumer,
		"messages are below the ack floor of the consumer %s, although no reader acknowledged them", name)
	for _, e := range c.Stream.Entries {
		if c.Skipped(e) {
			skipped.add(atEntry(e), "%q (%s) was stored at sequence %d; %s", e.Value, e.Subject, e.Seq, fate(e))
		}
	}
	return judgement{broken: []*violation{skipped}, pass: name + " has gone past no message without its ack."}
}

// fate says what became of a message that was not delivered.
func fate(e *ledger.Entry) string {
	if e.Present {
		return "the stream still has it"
	}
	return "the stream no longer has it"
}

// existence demands the consumer at the end with its last configuration, unless it was deleted.
func existence(c *ledger.Consumer, name string) *violation {
	v, end := newViolation(CodeConsumerGone, promiseMetadata, ""), semantics.Since(c.End)
	switch lost := lostSettings(c); {
	case c.State == nil && c.Configs.Always(end, ledger.AnyConfig) && !c.MayHaveExpired():
		v.reason = fmt.Sprintf("The consumer %s is gone, although no client deleted it.", name)
		if c.Configs.Latest().Inactive > 0 {
			v.reason += " It had not been without a reader for its inactive_threshold."
		}
	case c.Renewed > 0 && !c.MayHaveExpired():
		v.reason = fmt.Sprintf("The consumer %s was gone, although it had not been without a reader for its "+
			"inactive_threshold.", name)
		v.add(atTime(c.Renewed), "its reader created it again")
		return v
	case c.State != nil && !c.Configs.Ever(end, ledger.AnyConfig):
		v.code, v.reason = CodeCameBack, fmt.Sprintf("The consumer %s exists again, although it was deleted.", name)
	case len(lost) > 0:
		v.code, v.reason = CodeConfigChanged, fmt.Sprintf("The consumer %s has another configuration than it was last "+
			"given.", name)
		v.add(atTime(c.End), "%s", strings.Join(lost, "; "))
		return v
	default:
		return v
	}
	v.add(atTime(c.End), "%s has %d consumers at the end", c.Stream.Target, len(c.Stream.Last.Consumers))
	return v
}

// consumerDefaults is [streamDefaults] for consumers.
var consumerDefaults = settings{"deliver_policy": `"all"`, "ack_policy": `"none"`, "max_deliver": "-1"}

// promisedSettings decide what a consumer delivers. Its replicas follow those of the stream.
var promisedSettings = strings.Fields(`deliver_policy opt_start_seq opt_start_time ack_policy ack_wait backoff
	max_deliver max_ack_pending filter_subject filter_subjects headers_only inactive_threshold mem_storage`)

// lostSettings describes how a consumer differs in the end from what it was last given.
func lostSettings(c *ledger.Consumer) []string {
	has, given, ok := c.FinalConfigs()
	if !ok {
		return nil
	}
	of := func(config *semantics.ConsumerConfig) settings {
		text, _ := json.Marshal(config) // it was read from JSON
		return parseSettings(string(text))
	}
	return of(has).differences(of(given), consumerDefaults, promisedSettings)
}

func judgeDeliveries(c *ledger.Consumer, name string) []*violation {
	outside := newViolation(CodeOutsideFilter, promiseFilter, "deliveries of %s were outside its filters, or before its "+
		"start", name)
	differs := newViolation(CodeDelivDiffers, promiseFilter, "deliveries of %s differ from what was published", name)
	often := newViolation(CodeTooOften, promiseLimit, "deliveries of %s were more than its max_deliver", name)
	again := newViolation(CodeRedelivered, promiseConsumer, "messages were delivered by %s after their confirmed ack",
		name)
	early := newViolation(CodeTooEarly, promiseBackOff, "messages of %s came again before their time", name)
	for _, d := range c.Deliveries {
		e, at := cmp.Or(d.Entry, &ledger.Entry{}), atTime(d.At)
		during := semantics.Between(min(e.From, d.At), d.At)
		switch {
		case !c.MayWant(d.Key, during):
			outside.add(at, "%s got sequence %d, which has the subject %s", d.Client, d.Seq, d.Key)
		case c.BeforeStart(d):
			outside.add(at, "%s got sequence %d, which is before the consumer's start", d.Client, d.Seq)
		case e.Unasked && e.Op == nil && !c.Stream.MayHold(e.Value):
			differs.add(at, "%s got %q at sequence %d, which no client sent", d.Client, d.Value, d.Seq)
		case otherKey(e.Subject, d.Key):
			differs.add(at, "%s got %q with the subject %s instead of %s", d.Client, d.Value, d.Key, e.Subject)
		case d.Bytes > 0 && !c.Configs.Ever(during, func(cfg *semantics.ConsumerConfig) bool { return !cfg.HeadersOnly }):
			differs.add(at, "%s got %d bytes of payload with sequence %d, despite headers_only", d.Client, d.Bytes, d.Seq)
		case !c.Configs.Ever(during, func(cfg *semantics.ConsumerConfig) bool { return ledger.Allows(cfg, d.Count) }):
			often.add(at, "%s got sequence %d for the %dth time", d.Client, d.Seq, d.Count)
		case c.ArrivedTooOften(d):
			often.add(at, "%s got sequence %d once too often; the server counted %d deliveries", d.Client, d.Seq, d.Count)
		case c.AckedBefore(d):
			again.add(at, "%s got sequence %d, which was sent after its ack was confirmed", d.Client, d.Seq)
		case c.TooEarly(d):
			early.add(at, "%s got delivery %d of sequence %d too early", d.Client, d.Count, d.Seq)
		}
	}
	return []*violation{outside, differs, often, again, early}
}

func (c ConsumerDelivery) corruptions() []Corruption {
	return []Corruption{
		{"drop-delivery", Fail, CodeNotDelivered, "a message that the consumer owed", c.dropDelivery},
		{"deliver-other-subject", Fail, CodeOutsideFilter, "a consumer with a filter", c.changeOne(
			func(cfg *semantics.ConsumerConfig) bool { return !cfg.Selects(neverSent) },
			func(d *history.Delivery) { d.Key = neverSent })},
		{"deliver-too-often", Fail, CodeTooOften, "a consumer with max_deliver", c.changeOne(
			func(cfg *semantics.ConsumerConfig) bool { return cfg.MaxDeliver > 0 },
			func(d *history.Delivery) { d.Count = 1 << 40 })},
		{"deliver-payload", Fail, CodeDelivDiffers, "a consumer with headers_only", c.changeOne(
			func(cfg *semantics.ConsumerConfig) bool { return cfg.HeadersOnly },
			func(d *history.Delivery) { d.Bytes++ })},
	}
}

// dropDelivery removes every delivery of a message that the consumer owes, whatever faults there
// were.
func (c ConsumerDelivery) dropDelivery(h *history.History, rng *rand.Rand) string {
	m, err := c.consumer(h)
	if err != nil || c.Partly || m.Stream.App {
		return ""
	}
	i := pick(rng, m.Deliveries, func(d *ledger.Delivered) bool {
		return knownWithoutDelivery(d.Entry) && owedDespiteFaults(m, d.Entry)
	})
	if i < 0 {
		return ""
	}
	gone := m.Deliveries[i].Entry
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
		return d.Target == c.Target && d.Consumer == c.Consumer && d.Value == gone.Value
	})
	return fmt.Sprintf("removed every delivery of sequence %d", gone.Seq)
}

// knownWithoutDelivery reports whether the read-back or the publisher's ack has the sequence of a test
// client's message.
func knownWithoutDelivery(e *ledger.Entry) bool {
	if e == nil || ledger.Foreign(e.Value) {
		return false
	}
	ackedHere := e.Link == nil && e.Op != nil && e.Op.Seq == e.Seq
	return e.Present || ackedHere
}

// owedDespiteFaults reports whether nothing would excuse a consumer that did not deliver an entry.
func owedDespiteFaults(c *ledger.Consumer, e *ledger.Entry) bool {
	heldAtEnd := e.Kept > c.End && e.Seq <= c.Stream.Last.Last
	if !heldAtEnd || !c.Wants(e, c.End) {
		return false
	}
	return c.Repeats(e) || !c.Stream.Troubled(semantics.Since(e.From-2*semantics.InTransit))
}

// changeOne repeats a delivery with a change, if every configuration of the consumer fits.
func (c ConsumerDelivery) changeOne(fits func(*semantics.ConsumerConfig) bool, f func(*history.Delivery)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		m, err := c.consumer(h)
		if err != nil || m.Stream.App ||
			m.Configs.Ever(semantics.Since(0), func(cfg *semantics.ConsumerConfig) bool { return !fits(cfg) }) {
			return ""
		}
		d := *m.Deliveries[rng.IntN(len(m.Deliveries))].Delivery
		f(&d)
		h.Deliveries = append(slices.Clone(h.Deliveries), d)
		return fmt.Sprintf("changed a delivery of sequence %d", d.Seq)
	}
}
