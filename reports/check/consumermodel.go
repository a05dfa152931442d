package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// inTransit is how long a delivery may take, and how much deliveries to different clients may
// overtake each other.
const inTransit = int64(3 * time.Second)

// stalled is how long a consumer with a backlog must deliver nothing to count as stuck. Clients
// wait longer than that.
const stalled = int64(20 * time.Second)

// consumerModel is one consumer of a [streamModel].
type consumerModel struct {
	stream  *streamModel
	name    string
	read    bool // by test clients alone
	configs timeline[consumerConfig]
	created int64                  // when an operator action last created it; 0 for never
	born    int64                  // it was not created before this time
	rival   int64                  // until then an earlier consumer of its name may have delivered
	state   *history.ConsumerState // at the end; nil if it did not exist
	end     int64                  // when the clients gave up waiting for messages

	deliveries []delivered // in order of arrival
	byEntry    map[*entry][]*history.Delivery
	byValue    map[string]bool
	nameless   bool            // the record does not show which message some delivery was
	passed     map[*entry]Span // for one that did not arrive: when the consumer went past it
}

// delivered is a delivery with its message, which is nil if the record does not show which it is.
type delivered struct {
	*history.Delivery
	entry *entry
}

func stateOf(o observation, name string) *history.ConsumerState {
	if i := slices.IndexFunc(o.Consumers, func(c history.ConsumerState) bool { return c.Name == name }); i >= 0 {
		return &o.Consumers[i]
	}
	return nil
}

func newConsumerModel(s *streamModel, name string, changes []history.Change) *consumerModel {
	c := &consumerModel{stream: s, name: name, read: slices.Contains(s.Read, name), state: stateOf(s.last, name),
		end: s.last.event.At}
	first := cmp.Or(stateOf(s.first, name), &history.ConsumerState{})
	c.configs.replace(Span{}, parseConsumer(first.Config))
	for _, change := range changes {
		switch effect := s.effect(change); {
		case change.Consumer == name || change.Consumer == "" && change.Kind == history.ChangeDeleted:
			if change.Kind == history.ChangeCreated {
				c.created, c.born, c.rival = effect.To, effect.From, min(c.configs.lastExisted(), effect.To)
			}
			c.configs.replace(effect, parseConsumer(change.After))
		case change.Consumer == "" && change.Kind == history.ChangeRestored:
			if c.state == nil {
				effect.To = forever // the backup may have lacked consumers
			}
			c.restore(change.BackupAt, effect)
		}
	}
	if c.state != nil && !c.configs.ever(since(0), anyConfig) { // another client has created it
		c.configs.replace(since(0), cmp.Or(parseConsumer(c.state.Config), &consumerConfig{}))
	}
	return c
}

// restore brings back the versions that a backup may have.
func (c *consumerModel) restore(backup int64, effect Span) {
	for _, v := range slices.Clone(c.configs) {
		if v.Has(backup) {
			c.configs.replace(effect, v.config)
			effect.To = forever
		}
	}
	c.created, c.born = 0, 0
}

// load finds the deliveries. The stream must have its entries.
func (c *consumerModel) load() {
	if c.byEntry != nil {
		return
	}
	s := c.stream
	c.byEntry, c.byValue, c.passed = map[*entry][]*history.Delivery{}, map[string]bool{}, map[*entry]Span{}
	for i := range s.h.Deliveries {
		if d := &s.h.Deliveries[i]; d.Target == s.target && d.Consumer == c.name {
			it, _ := s.rb.at(d.Seq) // a delivery without its payload may lack a value
			c.deliveries = append(c.deliveries, delivered{d, s.bySeq[placement{cmp.Or(d.Value, it.Value), d.Seq}]})
		}
	}
	slices.SortStableFunc(c.deliveries, func(a, b delivered) int { return cmp.Compare(a.At, b.At) })
	for _, d := range c.deliveries {
		if c.nameless = c.nameless || d.entry == nil; d.entry != nil {
			c.byEntry[d.entry], c.byValue[d.entry.value] = append(c.byEntry[d.entry], d.Delivery), true
		}
	}
	c.findPassed()
}

// findPassed puts each entry that did not arrive between the first deliveries of its neighbours.
func (c *consumerModel) findPassed() {
	var waiting []*entry
	var from int64
	pass := func(to int64) {
		for _, e := range waiting {
			c.passed[e] = Span{min(max(cmp.Or(from, to), e.From), to) - inTransit, max(from, to)}
		}
		waiting, from = nil, to
	}
	for _, e := range c.stream.entries {
		switch ds := c.byEntry[e]; {
		case len(ds) == 0:
			waiting = append(waiting, e)
		case ds[0].Count <= 1 && c.stream.ordered(e):
			pass(ds[0].At)
		}
	}
	pass(c.end)
}

// mayWant reports whether the consumer may have selected a subject at some time of a span.
func (c *consumerModel) mayWant(subject string, during Span) bool {
	return c.configs.ever(during, func(cfg *consumerConfig) bool { return cfg.MaySelect(subject) })
}

// wants reports whether the consumer certainly selected an entry, from when it was stored until a
// time.
func (c *consumerModel) wants(e *entry, until int64) bool {
	s, from := c.stream, e.From
	if policy := c.configs.latest().DeliverPolicy; e.From <= c.created && c.created < until &&
		(policy == "all" || policy == "by_start_sequence") && !s.configs.ever(since(from), (*streamConfig).Consumes) {
		from = c.created + 1 // a new consumer begins with what the stream has
	}
	return c.configs.always(Span{from, max(from, until)}, func(cfg *consumerConfig) bool {
		return cfg.Selects(e.subject) && max(e.seq, e.floor) >= cfg.StartSeq && s.after(e.From, cfg.StartTime)
	})
}

// beforeStart reports whether a delivery is of a message that the stream had when the consumer was
// created, and that its deliver policy skips. Later messages are not judged: given a start beyond
// the end of the stream, a server may begin with the next message.
func (c *consumerModel) beforeStart(d delivered) bool {
	s, e, cfg := c.stream, d.entry, c.configs.latest()
	if e == nil || e.To >= c.born || c.sentAfter(d) < c.rival {
		return false
	}
	return cfg.DeliverPolicy == "new" || e.seq < cfg.StartSeq || s.before(e.To, cfg.StartTime)
}

// sentAfter returns a time before which the server had not sent a delivery.
func (c *consumerModel) sentAfter(d delivered) int64 {
	if d.Kind != kindPush {
		return d.Asked
	}
	t := d.Asked - inTransit
	for _, trouble := range slices.Backward(c.stream.trouble) {
		if trouble.overlaps(Span{t, d.At}) { // it may have held the message up
			t = min(t, trouble.From-inTransit)
		}
	}
	return max(t, 0)
}

// holdsBack reports whether an entry did not arrive, and an interest stream must keep it for the
// consumer.
func (c *consumerModel) holdsBack(e *entry) bool {
	if !c.read {
		return false
	}
	c.load()
	return !c.byValue[e.value] && (c.owes(e) || c.state != nil && !c.mayHaveAcked(e) && c.wants(e, c.end) && c.repeats(e))
}

// mayHaveAcked reports whether an entry may have been acknowledged to the consumer.
func (c *consumerModel) mayHaveAcked(e *entry) bool {
	during := since(e.From)
	if !c.read || c.configs.ever(during, func(cfg *consumerConfig) bool { return cfg.AckPolicy != ackEach }) {
		return c.mayWant(e.subject, during)
	}
	c.load()
	return c.byValue[e.value] || c.nameless && c.mayWant(e.subject, during)
}

// owes reports whether the consumer had to deliver an entry that did not arrive. A message that is
// lost on its way during a fault is owed only if the consumer must deliver it again.
func (c *consumerModel) owes(e *entry) bool {
	s, passed := c.stream, c.passed[e]
	late := e.To > c.end && e.seq > s.last.Last // it was stored after the last look at the consumer
	if !e.sure || late || foreign(e.value) && c.configs.latest().HeadersOnly && !e.present {
		return false
	}
	unfinished := c.unfinished() != ""
	if !unfinished && e.kept > c.end && c.wants(e, c.end) && c.repeats(e) {
		return true
	}
	return (!unfinished || passed.To < c.end) && e.kept > passed.To && c.wants(e, passed.To) && !s.troubled(passed)
}

// repeats reports whether the consumer delivers an entry more often than faults can have lost it.
func (c *consumerModel) repeats(e *entry) bool {
	return c.configs.always(since(max(e.From, c.created+1)), func(cfg *consumerConfig) bool {
		if cfg.AckPolicy != ackEach || !c.durable(cfg) && cfg.DeliverPolicy != "all" {
			return false
		}
		wait, _ := waits(cfg)
		lost := int64(0)
		for _, t := range c.stream.trouble {
			if t.To >= e.From {
				lost += 1 + (min(t.To, c.end)-max(t.From, e.From))/wait
			}
		}
		return cfg.MaxDeliver <= 0 || int64(cfg.MaxDeliver) > lost
	})
}

// durable reports whether the consumer's state outlasts the crash of a node.
func (c *consumerModel) durable(cfg *consumerConfig) bool {
	return !cfg.Memory && cfg.Replicas != 1 &&
		!c.stream.configs.ever(since(0), func(s *streamConfig) bool { return s.Replicas <= 1 })
}

// unfinished returns why the consumer need not have delivered everything at the end, or "".
func (c *consumerModel) unfinished() string {
	cfg, trouble := c.configs.latest(), c.stream.trouble
	_, wait := waits(cfg)
	switch n := len(c.deliveries); {
	case c.state == nil && cfg.Inactive > 0 && c.configs.always(since(c.end), anyConfig):
		return "the server has deleted it after its inactive_threshold"
	case c.state == nil:
	case c.state.Paused:
		return "it was paused at the end"
	case c.state.Pending > 0 && n > 0 && c.end-c.deliveries[n-1].At < stalled:
		return "it was still delivering when the time was up"
	case c.state.AckPending > 0 && len(trouble) > 0 && trouble[len(trouble)-1].To < forever &&
		later(trouble[len(trouble)-1].To, wait) > c.end:
		return "its ack_wait was not over when the time was up"
	}
	return ""
}

// done returns when the consumer certainly was done with an entry; forever for never.
func (c *consumerModel) done(e *entry) int64 {
	c.load()
	cfg := c.configs.latest()
	for _, d := range slices.Backward(c.byEntry[e]) {
		_, undone := c.stream.restoredAfter(d.At)
		switch {
		case undone || cfg.MaxDeliver > 0 && d.Count >= uint64(cfg.MaxDeliver) && d.Acked-d.At >= c.shortestWait():
			return forever // the consumer may have given it up before the ack
		case cfg.AckPolicy == ackNone:
			return d.At
		case d.Ack == history.OK:
			return d.Acked
		}
	}
	return forever
}

func (c *consumerModel) shortestWait() int64 {
	least, _ := waits(c.configs.latest())
	return least / 2
}
