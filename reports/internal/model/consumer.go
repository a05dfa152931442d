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

// This file reconstructs a stream's consumers from the calls, and answers the two questions that
// the consumer rules start from: did the consumer exist at a given time, and must it have kept its
// state?
//
// A call is one request or publish in the run's history. It may have taken effect at any time within a window, or, as
// after a timeout, not at all, so each answer here says only what is certain.
//
// A stream is split into incarnations, its lifetimes between deletions or permitted data losses, but a consumer is not.
// Anything that may make it forget its position, such as a second creation or a reset, is recorded in stateLosses, and
// the rules do not compare deliveries or acks across those periods.

// Values of call.api for the consumer API.
const (
	apiConsumerCreate = "CONSUMER.CREATE"
	apiConsumerDelete = "CONSUMER.DELETE"
	apiConsumerInfo   = "CONSUMER.INFO"
	apiConsumerNames  = "CONSUMER.NAMES"
	apiPull           = "CONSUMER.MSG.NEXT"
	apiPause          = "CONSUMER.PAUSE"
	apiReset          = "CONSUMER.RESET"
)

// ephemeralInactiveThreshold is nats-server's default inactive threshold for ephemeral consumers.
const ephemeralInactiveThreshold = int64(5 * time.Second)

// A consumer stands for all consumers that had one name in one stream incarnation.
type consumer struct {
	*model
	stream    *stream
	name      string
	calls     map[string][]*call       // by API, including calls that may have reached another incarnation
	configs   timeline[consumerConfig] // each version, with the span in which it took effect
	creations []*creation              // calls that may have created the consumer; never empty
	// stateLosses holds the periods in which the consumer may have forgotten what it had delivered.
	stateLosses []Span
	// ambiguous is set if the consumer's calls or deliveries may belong to another incarnation of
	// the stream. Its deliveries and acks then prove nothing about the entries.
	ambiguous bool

	deliveries      []*delivery            // in order of arrival
	deliveriesBySeq map[uint64][]*delivery // by stream sequence
	acks            map[uint64][]ack       // by stream sequence
	advancingAcks   []ack                  // acks that settle a higher sequence than any earlier ack, for ack_all
	infos           []consumerInfo
}

// title describes the consumer in a violation, as it was at the given time: "Consumer C1
// [ack_explicit] of stream S1 [R3, file]".
func (c *consumer) title(at int64) string {
	return fmt.Sprintf("Consumer %s [%s] of stream %s [%s]", c.name, c.describe(at), c.stream.name, c.stream.describe(at))
}

func (c *consumer) String() string { return c.title(forever) }

// findConsumers creates each stream's consumers, and collects their deliveries, acks and infos.
func (m *model) findConsumers() {
	m.forEachStream((*stream).collectConsumers)
	m.findPushDeliveries()
	for _, s := range m.streams {
		for _, c := range s.consumers {
			c.findDeliveries()
			c.findAcks()
			c.findInfos()
		}
	}
}

// collectConsumers creates a consumer for each consumer name in the stream's calls, unless no call
// can have created it.
func (s *stream) collectConsumers() {
	for _, x := range s.allCalls() {
		if x.consumer == "" {
			continue
		}
		c := s.consumer(x.consumer)
		if c == nil {
			c = &consumer{model: s.model, stream: s, name: x.consumer, calls: map[string][]*call{},
				ambiguous: s.mayHaveUnknownPast}
			// The stream may continue an earlier incarnation, for example if a deletion failed. The consumer may then
			// still have its earlier configuration.
			for _, earlier := range s.predecessors() {
				if same := earlier.consumer(c.name); same != nil {
					c.configs = append(c.configs, same.configs...)
				}
			}
			s.consumers = append(s.consumers, c)
		}
		c.addCall(x)
	}
	for _, x := range s.ambiguousCalls {
		if c := s.consumer(x.consumer); c != nil {
			c.ambiguous = true
		}
	}
	s.consumers = slices.DeleteFunc(s.consumers, func(c *consumer) bool { return len(c.creations) == 0 })
	for _, c := range s.consumers {
		c.findStateLosses()
	}
}

func (s *stream) consumer(name string) *consumer {
	if i := slices.IndexFunc(s.consumers, func(c *consumer) bool { return c.name == name }); i >= 0 {
		return s.consumers[i]
	}
	return nil
}

// addCall records a call to the consumer. Rejected calls are dropped, except for info requests,
// whose errors show whether the consumer exists.
func (c *consumer) addCall(x *call) {
	if x.tookEffect == no && x.api != apiConsumerInfo {
		return
	}
	c.calls[x.api] = append(c.calls[x.api], x)
	if x.api != apiConsumerCreate {
		return
	}
	if r, ok := decodeRequest[consumerRequest](x); ok && r.Config != nil {
		c.configs.add(x, r.Config)
		if r.Action != "update" {
			info, _ := decodeResponse[consumerInfo](x)
			c.creations = append(c.creations, &creation{call: x, config: r.Config,
				foundBacklog: info.Pending > 0 || info.Delivered.ConsumerSeq > 0})
		}
	}
}

// findStateLosses sets c.stateLosses from resets, repeated creations, node outages and peer
// removals.
func (c *consumer) findStateLosses() {
	for _, x := range c.calls[apiReset] {
		c.stateLosses = append(c.stateLosses, x.window())
	}
	// A memory consumer loses its state with its process. So can an R1 consumer, which writes its
	// state some time after it has confirmed an ack.
	for _, v := range c.configs {
		if n := c.minReplicas(v.value); n == 1 || v.value.Memory {
			c.stateLosses = append(c.stateLosses, c.quorumOutages(n, nil /* any node */, since(v.applied.From), losesMemory)...)
		}
	}
	// The removal of a peer counts as a possible loss only for a consumer with fewer than three replicas.
	fewReplicas := func(config *consumerConfig) bool { return c.minReplicas(config) < 3 }
	for _, x := range c.stream.allCalls() {
		if strings.HasSuffix(x.api, ".REMOVE") && c.ever(fewReplicas) {
			c.stateLosses = append(c.stateLosses, span(x.Invoke, x.propagatedBy))
		}
	}
	c.findRecreations() // it comes last, because whether a memory consumer still exists depends on the other losses
}

// findRecreations adds a state loss for each creation after the first, unless that request can only have been an
// update. Such requests are removed from c.creations.
func (c *consumer) findRecreations() {
	first := c.creations[0]
	creations := []*creation{first}
	for _, later := range c.creations[1:] {
		// A request without an action creates the consumer only if it does not exist, and otherwise updates it.
		r, _ := decodeRequest[consumerRequest](later.call)
		if r.Action == "" && c.proofOfExistence(later.window()) != nil {
			continue
		}
		// It may have replaced the consumer with a new one, at any time from its sending (Invoke) until all nodes knew of
		// both creations.
		c.stateLosses = append(c.stateLosses, span(later.Invoke, max(later.propagatedBy, first.propagatedBy)))
		creations = append(creations, later)
	}
	c.creations = creations
}

// minReplicas returns the lowest replica count that the consumer may have had with config. By
// default a consumer has its stream's count, but an ephemeral consumer of a limits stream has one
// replica.
func (c *consumer) minReplicas(config *consumerConfig) int {
	n := math.MaxInt
	for _, s := range c.stream.configs.during(since(c.creations[0].Invoke)) {
		n = min(n, s.Replicas)
		if config.Replicas == 0 && config.Durable == "" && !s.RemovesOnAck() {
			return 1
		}
	}
	if config.Replicas > 0 {
		return min(n, config.Replicas)
	}
	return n
}

// ever reports whether pred holds for any configuration that the consumer may have had.
func (c *consumer) ever(pred func(*consumerConfig) bool) bool { return c.configs.ever(wholeRun, pred) }

// always reports whether pred holds for every configuration that the consumer may have had.
func (c *consumer) always(pred func(*consumerConfig) bool) bool {
	return c.configs.always(wholeRun, pred)
}

// mustKeepState reports whether the consumer must have kept its committed state for the whole span.
func (c *consumer) mustKeepState(during Span) bool {
	return !c.ambiguous && !slices.ContainsFunc(c.stateLosses, during.Overlaps)
}

// mustRememberDeliveries reports whether the consumer must remember every delivery that it made during the span. This
// is stronger than mustKeepState: around a fault or an election (an unstable period) it holds only if the leader
// commits each delivery before sending it, which it does not do without acks or with flow control.
func (c *consumer) mustRememberDeliveries(during Span) bool {
	commitsDeliveries := func(x *consumerConfig) bool { return x.AwaitsAcks() && !x.FlowControl }
	if !c.mustKeepState(during) {
		return false
	}
	return !c.unstable(during) || c.hasConsistentState() && c.always(commitsDeliveries)
}

// hasConsistentState reports whether the servers run 2.11 or later, which made the state of
// replicated consumers consistent.
func (c *consumer) hasConsistentState() bool { return c.versionAtLeast("v2.11") }

// earliestEnd returns the earliest time at which the consumer may be gone, given that it existed at
// t. The model does not track client activity, so the inactive threshold counts from the first
// creation.
func (c *consumer) earliestEnd(t int64) int64 {
	end := c.stream.deleted.From
	for _, x := range c.calls[apiConsumerDelete] {
		if x.effectDeadline >= t { // the deletion may take effect at or after t
			end = min(end, x.applied.From)
		}
	}
	for _, v := range c.configs {
		if v.replacedByTime >= t { // this configuration may still apply at t
			end = min(end, saturatingAdd(c.creations[0].applied.From, c.inactiveThreshold(v.value)))
		}
	}
	return end
}

// inactiveThreshold returns how long a consumer with config survives without clients, or forever.
func (c *consumer) inactiveThreshold(config *consumerConfig) int64 {
	limit := int64(forever)
	if config.Durable == "" {
		limit = ephemeralInactiveThreshold
	}
	for _, s := range c.stream.configs.during(wholeRun) {
		var inherited consumerConfig
		if json.Unmarshal(s.Fields["consumer_limits"], &inherited) == nil && inherited.InactiveThreshold > 0 {
			limit = min(limit, inherited.InactiveThreshold)
		}
	}
	if config.InactiveThreshold > 0 {
		return config.InactiveThreshold
	}
	return limit
}

// proofOfExistence returns a confirmed create or update call which proves that the consumer existed
// for the whole span, or nil.
func (c *consumer) proofOfExistence(during Span) *call {
	if c.ambiguous {
		return nil
	}
	mayHaveLostState := !c.mustKeepState(span(0, during.To))
	for _, v := range c.configs {
		mayHaveVanished := mayHaveLostState && c.mayBeInMemoryAfter(v) // a memory consumer may go with its state
		if v.applied.Before(during) && during.To < c.earliestEnd(v.applied.From) && !mayHaveVanished {
			return v.setBy
		}
	}
	return nil
}

// mayBeInMemoryAfter reports whether the consumer may have had memory storage at any time after v took effect. A server
// may refuse to change the storage type, but if it confirms the change, the earlier type no longer counts.
func (c *consumer) mayBeInMemoryAfter(v version[consumerConfig]) bool {
	return slices.ContainsFunc(c.configs, func(o version[consumerConfig]) bool {
		return o.value.Memory && o.setBy.effectDeadline >= v.applied.From
	})
}

// proofOfDeletion returns a confirmed delete call which proves that the consumer did not exist at
// any time in the span, or nil.
func (c *consumer) proofOfDeletion(during Span) *call {
	for _, x := range c.calls[apiConsumerDelete] {
		created := func(s *creation) bool { return s.window().Overlaps(span(x.applied.From, during.To)) }
		if x.tookEffect == yes && x.propagatedBy < during.From && !c.ambiguous && !slices.ContainsFunc(c.creations, created) {
			return x
		}
	}
	return nil
}

// withReplicaLag extends s backward by the time that a replica may lag when there is no fault. No replica lags at the
// start of the audit, the final phase in which the clients read everything back, so a span in the audit is not extended
// beyond that start.
func (m *model) withReplicaLag(s Span) Span {
	// MaxPropagationDelay is how long a change may take to reach all nodes.
	if s.From >= m.auditStart {
		return span(max(s.From-semantics.MaxPropagationDelay, m.auditStart), s.To)
	}
	return span(s.From-semantics.MaxPropagationDelay, s.To)
}

// consumerRequest is the body of a request to create or update a consumer.
type consumerRequest struct {
	Config *consumerConfig `json:"config"`
	Action string          `json:"action"`
}
