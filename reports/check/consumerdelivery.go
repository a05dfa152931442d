package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// Codes of [ConsumerDelivery].
const (
	CodeNotDelivered  = "not-delivered"
	CodeOutsideFilter = "outside-filter"
	CodeConsumerGone  = "consumer-gone"
)

const promiseFilter = "NATS (JetStream documentation, consumers): a consumer delivers the messages that match its " +
	"filters, as they are stored, and no others. With headers_only it leaves their payloads out."

// ConsumerDelivery judges a durable consumer by its own configuration, and by what operator actions
// made of it. Every message of its filters must arrive, unless the stream may have removed it
// first. During a fault that holds only for a consumer that delivers again what was not
// acknowledged.
type ConsumerDelivery struct {
	Target   string `json:"target"` // the stream
	Consumer string `json:"consumer"`
}

// Name implements Checker.
func (ConsumerDelivery) Name() string { return "consumer-delivery" }

func (c ConsumerDelivery) model(h *history.History) (*consumerModel, error) {
	s, err := modelOf(h, c.Target)
	if err != nil {
		return nil, err
	}
	m := s.consumers[c.Consumer]
	switch {
	case m == nil || !m.read || !m.configs.ever(since(0), anyConfig):
		return nil, inconclusive(CodeNoOps, "No test client read the consumer %s/%s.", c.Target, c.Consumer)
	case s.last.event == s.first.event || s.last.Status == history.StreamSilence:
		return nil, inconclusive(CodeUnanswered, "No node described %s at the end: %s", c.Target, orDash(s.last.Err))
	}
	m.load()
	return m, nil
}

func (c ConsumerDelivery) judge(h *history.History) (judgement, error) {
	m, err := c.model(h)
	if err != nil {
		return judgement{}, err
	}
	name := c.Target + "/" + c.Consumer
	missing := newViolation(CodeNotDelivered, promiseConsumer,
		"stored messages that match the filters of the consumer %s never reached it", name)
	excused := 0
	for _, e := range m.stream.entries {
		switch {
		case e.seq == 0 || m.byValue[e.value]: // what a copy lacks is no fault of its consumers
		case m.owes(e):
			missing.add(e.place(), "%q (%s) was stored at sequence %d and was never delivered; %s", e.value, e.subject,
				e.seq, m.fate(e))
		case m.wants(e, e.To):
			excused++
		}
	}
	missing.of = missing.count + excused + len(m.byEntry)
	j := judgement{
		figures: []Figure{count("messages", len(m.byEntry)), count("deliveries", len(m.deliveries)),
			count("excused", excused)},
		broken: append([]*violation{m.existence(name), missing}, m.judgeDeliveries(name)...),
		pass: fmt.Sprintf("%s delivered %d messages: all that it owed, and none outside its filters.", name,
			len(m.byEntry)),
	}
	if excused > 0 {
		j.pass += fmt.Sprintf(" It did not owe %d more: limits, operator actions, its start or its ack policy explain them.",
			excused)
	}
	if why := m.unfinished(); why != "" {
		j.doubt = inconclusive(CodeNotPromised, "Whether the consumer %s delivers everything: %s.", name, why)
	} else if len(m.deliveries) == 0 {
		j.doubt = inconclusive(CodeNotPromised, "The deliveries of the consumer %s: it owed no message in this run.", name)
	}
	return j, nil
}

// fate says what became of a message that was not delivered.
func (c *consumerModel) fate(e *entry) string {
	if e.present {
		return "the stream still has it"
	}
	return "the stream no longer has it"
}

// existence demands the consumer at the end with its last configuration, unless it was deleted.
func (c *consumerModel) existence(name string) *violation {
	v, end := newViolation(CodeConsumerGone, promiseMetadata, ""), since(c.end)
	switch {
	case c.state == nil && c.configs.always(end, func(cfg *consumerConfig) bool { return cfg.Inactive == 0 }):
		v.reason = fmt.Sprintf("The consumer %s is gone, although no client deleted it.", name)
	case c.state != nil && !c.configs.ever(end, anyConfig):
		v.code, v.reason = CodeCameBack, fmt.Sprintf("The consumer %s exists again, although it was deleted.", name)
	case c.state != nil && c.lostConfig():
		v.code, v.reason = CodeConfigChanged, fmt.Sprintf("The consumer %s has another configuration than it was last "+
			"given.", name)
		v.add(atTime(c.end), "its configuration is %s", c.state.Config)
		return v
	default:
		return v
	}
	v.add(atTime(c.end), "%s has %d consumers at the end", c.stream.target, len(c.stream.last.Consumers))
	return v
}

// lostConfig reports whether the consumer can have only one configuration at the end, and has
// another one. Its replicas follow those of the stream.
func (c *consumerModel) lostConfig() bool {
	has := parseConsumer(c.state.Config)
	given := without(c.configs, func(v version[consumerConfig]) bool { return v.To < c.end })
	if has == nil || len(given) != 1 || given[0].config == nil {
		return false
	}
	promises := func(c *consumerConfig) string {
		return fmt.Sprintln(c.DeliverPolicy, c.StartSeq, c.StartTime, c.AckPolicy, c.AckWait, c.BackOff, c.MaxDeliver,
			c.MaxAckPending, c.Filter, c.Filters, c.HeadersOnly, c.Inactive, c.Memory)
	}
	return promises(has) != promises(given[0].config)
}

func (c *consumerModel) judgeDeliveries(name string) []*violation {
	outside := newViolation(CodeOutsideFilter, promiseFilter, "deliveries of %s were outside its filters, or before its "+
		"start", name)
	differs := newViolation(CodeDelivDiffers, promiseFilter, "deliveries of %s differ from what was published", name)
	often := newViolation(CodeTooOften, promiseLimit, "deliveries of %s were more than its max_deliver", name)
	again := newViolation(CodeRedelivered, promiseConsumer, "messages were delivered by %s after their confirmed ack",
		name)
	for _, d := range c.deliveries {
		e, at := cmp.Or(d.entry, &entry{}), atTime(d.At)
		during := Span{min(e.From, d.At), d.At}
		switch {
		case !c.mayWant(d.Key, during):
			outside.add(at, "%s got sequence %d, which has the subject %s", d.Client, d.Seq, d.Key)
		case c.beforeStart(d):
			outside.add(at, "%s got sequence %d, which is before the consumer's start", d.Client, d.Seq)
		case e.unasked && e.op == nil && !c.stream.mayHold(e.value):
			differs.add(at, "%s got %q at sequence %d, which no client sent", d.Client, d.Value, d.Seq)
		case otherKey(e.subject, d.Key):
			differs.add(at, "%s got %q with the subject %s instead of %s", d.Client, d.Value, d.Key, e.subject)
		case d.Bytes > 0 && !c.configs.ever(during, func(cfg *consumerConfig) bool { return !cfg.HeadersOnly }):
			differs.add(at, "%s got %d bytes of payload with sequence %d, despite headers_only", d.Client, d.Bytes, d.Seq)
		case !c.configs.ever(during, func(cfg *consumerConfig) bool { return allows(cfg, d.Count) }):
			often.add(at, "%s got sequence %d for the %dth time", d.Client, d.Seq, d.Count)
		case c.arrivedTooOften(d):
			often.add(at, "%s got sequence %d once too often; the server counted %d deliveries", d.Client, d.Seq, d.Count)
		case c.ackedBefore(d):
			again.add(at, "%s got sequence %d, which was sent after its ack was confirmed", d.Client, d.Seq)
		}
	}
	return []*violation{outside, differs, often, again}
}

func allows(c *consumerConfig, deliveries uint64) bool {
	return c.MaxDeliver <= 0 || deliveries <= uint64(c.MaxDeliver)
}

// arrivedTooOften counts the arrivals itself, as long as nothing disturbs the server's count. Each
// subscriber of a push consumer may get the same delivery.
func (c *consumerModel) arrivedTooOften(d delivered) bool {
	all := c.byEntry[d.entry]
	if len(all) < 2 {
		return false
	}
	n, during := uint64(0), Span{d.At, d.At}
	for _, o := range all {
		if o.At <= d.At && (d.Kind != kindPush || o.Client == d.Client) && !c.stream.troubled(Span{o.At - inTransit, d.At}) {
			n, during.From = n+1, min(during.From, o.At)
		}
	}
	return c.configs.always(during, func(cfg *consumerConfig) bool { return !allows(cfg, n) })
}

// ackedBefore reports whether the same consumer had confirmed an ack of the message before it sent
// the delivery.
func (c *consumerModel) ackedBefore(d delivered) bool {
	return slices.ContainsFunc(c.byEntry[d.entry], func(first *history.Delivery) bool {
		between := Span{first.At, d.At}
		return first.Ack == history.OK && first.Acked < c.sentAfter(d) &&
			c.configs.always(between, func(cfg *consumerConfig) bool { return c.durable(cfg) || !c.stream.troubled(between) })
	})
}

func (c ConsumerDelivery) corruptions() []Corruption {
	return []Corruption{
		{"drop-delivery", Fail, CodeNotDelivered, "a message that the consumer owed", c.dropDelivery},
		{"deliver-other-subject", Fail, CodeOutsideFilter, "a consumer with a filter", c.changeOne(
			func(cfg *consumerConfig) bool { return !cfg.Selects(neverSent) },
			func(d *history.Delivery) { d.Key = neverSent })},
		{"deliver-too-often", Fail, CodeTooOften, "a consumer with max_deliver", c.changeOne(
			func(cfg *consumerConfig) bool { return cfg.MaxDeliver > 0 },
			func(d *history.Delivery) { d.Count = 1 << 40 })},
		{"deliver-payload", Fail, CodeDelivDiffers, "a consumer with headers_only", c.changeOne(
			func(cfg *consumerConfig) bool { return cfg.HeadersOnly },
			func(d *history.Delivery) { d.Bytes++ })},
	}
}

// dropDelivery removes every delivery of a message that the consumer owes, whatever faults there
// were.
func (c ConsumerDelivery) dropDelivery(h *history.History, rng *rand.Rand) string {
	m, err := c.model(h)
	if err != nil {
		return ""
	}
	i := pick(rng, m.deliveries, func(d *delivered) bool {
		e := d.entry
		known := e != nil && !foreign(e.value) && (e.present || e.link == nil && e.op != nil && e.op.Seq == e.seq)
		return known && e.kept > m.end && e.seq <= m.stream.last.Last && m.wants(e, m.end) &&
			(m.repeats(e) || !m.stream.troubled(since(e.From-2*inTransit)))
	})
	if i < 0 {
		return ""
	}
	gone := m.deliveries[i].entry
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
		return d.Target == c.Target && d.Consumer == c.Consumer && d.Value == gone.value
	})
	return fmt.Sprintf("removed every delivery of sequence %d", gone.seq)
}

// changeOne repeats a delivery with a change, if every configuration of the consumer fits.
func (c ConsumerDelivery) changeOne(fits func(*consumerConfig) bool, f func(*history.Delivery)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		m, err := c.model(h)
		if err != nil || m.configs.ever(since(0), func(cfg *consumerConfig) bool { return !fits(cfg) }) {
			return ""
		}
		d := *m.deliveries[rng.IntN(len(m.deliveries))].Delivery
		f(&d)
		h.Deliveries = append(slices.Clone(h.Deliveries), d)
		return fmt.Sprintf("changed a delivery of sequence %d", d.Seq)
	}
}
