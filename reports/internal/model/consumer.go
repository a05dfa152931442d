package model

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// Names of the calls about consumers.
const (
	apiConsumerCreate = "CONSUMER.CREATE"
	apiConsumerDelete = "CONSUMER.DELETE"
	apiConsumerInfo   = "CONSUMER.INFO"
	apiConsumerNames  = "CONSUMER.NAMES"
	apiPull           = "CONSUMER.MSG.NEXT"
	apiPause          = "CONSUMER.PAUSE"
	apiReset          = "CONSUMER.RESET"
)

const errNoConsumer = 10014

// consumer is all that had one name in one life of a stream. A deletion and a new creation do not
// make another: they are a restart, across which the rules compare nothing.
type consumer struct {
	*model
	stream  *stream
	name    string
	calls   map[string][]*call // by api, with the strays
	configs timeline[consumerConfig]
	starts  []*start // one for each call that may have created it
	// restarts are the times in which it may have forgotten what it had delivered.
	restarts []Span
	// vague is set if its stream may have been replaced under it. Its deliveries and acks then
	// prove nothing about the entries.
	vague bool

	deliveries []*delivery            // in the order of their arrival
	bySeq      map[uint64][]*delivery // of the stream
	acks       map[uint64][]ack       // by the sequence of the stream
	rising     []ack                  // those that settle a higher sequence than all before
	infos      []consumerInfo
}

// title is the beginning of a violation at a time: "Consumer C1 [ack_explicit] of stream S1 [R3, file]".
func (c *consumer) title(at int64) string {
	return fmt.Sprintf("Consumer %s [%s] of stream %s [%s]", c.name, c.brackets(at), c.stream.name, c.stream.brackets(at))
}

func (c *consumer) String() string { return c.title(forever) }

// findConsumers gives each stream its consumers, and each consumer its deliveries.
func (m *model) findConsumers() {
	m.each((*stream).nameConsumers)
	m.findPushes()
	for _, s := range m.streams {
		for _, c := range s.consumers {
			c.findDeliveries()
			c.findAcks()
			c.findInfos()
		}
	}
}

func (s *stream) nameConsumers() {
	for _, x := range s.all() {
		if x.consumer == "" {
			continue
		}
		c := s.consumer(x.consumer)
		if c == nil {
			c = &consumer{model: s.model, stream: s, name: x.consumer, calls: map[string][]*call{}, vague: s.inherits}
			for _, earlier := range s.continued() {
				if same := earlier.consumer(c.name); same != nil {
					c.configs = append(c.configs, same.configs...)
				}
			}
			s.consumers = append(s.consumers, c)
		}
		c.add(x)
	}
	for _, x := range s.strays {
		if c := s.consumer(x.consumer); c != nil {
			c.vague = true
		}
	}
	s.consumers = slices.DeleteFunc(s.consumers, func(c *consumer) bool { return len(c.starts) == 0 })
	for _, c := range s.consumers {
		c.findRestarts()
	}
}

func (s *stream) consumer(name string) *consumer {
	if i := slices.IndexFunc(s.consumers, func(c *consumer) bool { return c.name == name }); i >= 0 {
		return s.consumers[i]
	}
	return nil
}

func (c *consumer) add(x *call) {
	if x.effect == no && x.api != apiConsumerInfo {
		return
	}
	c.calls[x.api] = append(c.calls[x.api], x)
	if x.api != apiConsumerCreate {
		return
	}
	if r, ok := request[consumerRequest](x); ok && r.Config != nil {
		if c.configs.add(x, r.Config); r.Action != "update" {
			c.starts = append(c.starts, &start{call: x, config: r.Config})
		}
	}
}

func (c *consumer) findRestarts() {
	for _, x := range c.calls[apiReset] {
		c.restarts = append(c.restarts, x.window())
	}
	for _, s := range c.starts[1:] {
		c.restarts = append(c.restarts, span(s.Invoke, max(s.spread, c.starts[0].spread)))
	}
	// A single replica writes its state some time after it has confirmed an ack.
	for _, v := range c.configs {
		if n := c.replicas(v.value); n == 1 || v.value.Memory {
			c.restarts = append(c.restarts, c.amnesias(n, nil, since(v.set.From), losesMemory)...)
		}
	}
	for _, x := range c.stream.all() {
		if strings.HasSuffix(x.api, ".REMOVE") && c.ever(func(x *consumerConfig) bool { return c.replicas(x) < 3 }) {
			c.restarts = append(c.restarts, span(x.Invoke, x.spread))
		}
	}
}

// replicas returns the fewest that a configuration may have meant.
func (c *consumer) replicas(x *consumerConfig) int {
	n := math.MaxInt
	for _, s := range c.stream.configs.during(since(c.starts[0].Invoke)) {
		if n = min(n, s.Replicas); x.Replicas == 0 && x.Durable == "" && !s.Consumes() {
			return 1
		}
	}
	if x.Replicas > 0 {
		return min(n, x.Replicas)
	}
	return n
}

// ever reports whether any of its configurations is of a kind.
func (c *consumer) ever(is func(*consumerConfig) bool) bool { return c.configs.ever(since(0), is) }

func (c *consumer) always(is func(*consumerConfig) bool) bool { return c.configs.always(since(0), is) }

// remembers reports whether the consumer has kept its committed state throughout a span.
func (c *consumer) remembers(during Span) bool {
	return !c.vague && !slices.ContainsFunc(c.restarts, during.Overlaps)
}

// counts reports whether the consumer knows all that it delivered during a span. A leader commits a
// delivery before it sends it, unless there are no acks or there is flow control.
func (c *consumer) counts(during Span) bool {
	return c.remembers(during) && (!c.troubled(during) ||
		c.modern() && c.always(func(x *consumerConfig) bool { return x.AwaitsAcks() && !x.FlowControl }))
}

// modern reports whether the servers are of release 2.11 or later, which made the state of
// replicated consumers consistent.
func (c *consumer) modern() bool { return c.atLeast("v2.11") }

// ends returns the earliest time at which the consumer may be gone, if it existed at t.
func (c *consumer) ends(t int64) int64 {
	end := c.stream.deleted.From
	for _, x := range c.calls[apiConsumerDelete] {
		if x.latest >= t {
			end = min(end, x.From)
		}
	}
	for _, v := range c.configs {
		if v.until >= t {
			end = min(end, later(c.starts[0].From, c.threshold(v.value)))
		}
	}
	return end
}

// threshold is how long the consumer lives without clients.
func (c *consumer) threshold(x *consumerConfig) int64 {
	limit := int64(forever)
	if x.Durable == "" {
		limit = int64(5 * time.Second)
	}
	for _, s := range c.stream.configs.during(since(0)) {
		var inherited consumerConfig
		if json.Unmarshal(s.Fields["consumer_limits"], &inherited) == nil && inherited.Inactive > 0 {
			limit = min(limit, inherited.Inactive)
		}
	}
	if x.Inactive > 0 {
		return x.Inactive
	}
	return limit
}

// creator returns a call after which the consumer certainly existed throughout a span, or nil.
func (c *consumer) creator(during Span) *call {
	if c.vague || c.ever(func(x *consumerConfig) bool { return x.Memory }) && !c.remembers(span(0, during.To)) {
		return nil
	}
	for _, v := range c.configs {
		if v.set.Before(during) && during.To < c.ends(v.set.From) {
			return v.by
		}
	}
	return nil
}

// deleter returns a call after which the consumer certainly did not exist during a span, or nil.
func (c *consumer) deleter(during Span) *call {
	for _, x := range c.calls[apiConsumerDelete] {
		created := func(s *start) bool { return s.window().Overlaps(span(x.From, during.To)) }
		if x.effect == yes && x.spread < during.From && !c.vague && !slices.ContainsFunc(c.starts, created) {
			return x
		}
	}
	return nil
}

// lately widens a calm span by what a replica may lag. Nothing lags when the audit begins.
func (m *model) lately(s Span) Span {
	if s.From >= m.audit {
		return span(max(s.From-semantics.WireSpreads, m.audit), s.To)
	}
	return span(s.From-semantics.WireSpreads, s.To)
}

// consumerRequest creates or updates a consumer.
type consumerRequest struct {
	Config *consumerConfig `json:"config"`
	Action string          `json:"action"`
}
