package generate

import (
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

// This file picks random consumer configurations. Each option belongs to a feature, and a run enables only a few
// features. a.sometimesUse applies an enabled feature three times in four, a.oneIn(n) is true once in n times, and
// oneOf picks one of its arguments. These consume random numbers, so reordering the calls changes what a stored seed
// replays.

// priorityGroup is the name of the only priority group of any consumer that has a priority policy.
const priorityGroup = "jobs"

func consumerFeatures() []Feature {
	push := []string{"push"}
	update := []string{"consumer_update"}
	all := []Feature{
		{Name: "consumer_delete", Doc: "delete consumers, and create others"},
		{Name: "consumer_recreate", Doc: "delete a consumer, and create another with its name"},
		{Name: "consumer_update", Doc: "change the limits of consumers"},
		{Name: "consumer_refilter", Doc: "change the filters of consumers", Needs: update},
		{Name: "consumer_scale", Doc: "change the replicas of consumers"},
		{Name: "consumer_step_down", Doc: "make the leaders of consumers step down"},
		{Name: "consumer_evacuate", Doc: "move consumers to other nodes", Since: v215,
			Needs: []string{"consumer_replicas"}},
		{Name: "consumer_reset", Doc: "move consumers to another sequence", Since: v214},
		{Name: "consumer_invalid", Doc: "send invalid pulls and updates of consumers"},
		{Name: "consumer_replicas", Doc: "give consumers fewer replicas than their streams"},
		{Name: "consumer_metadata", Doc: "give consumers metadata, and sample their acks"},
		{Name: "pause", Doc: "pause and resume consumers", Since: v211},
		{Name: "ephemeral", Doc: "create consumers that are not durable"},
		{Name: "inactive_threshold", Doc: "let idle consumers expire"},
		{Name: "mem_storage", Doc: "keep the state of consumers in memory"},
		{Name: "filter_subject", Doc: "give consumers one filter", Weight: 3},
		{Name: "filter_subjects", Doc: "give consumers several filters", Weight: 2},
		{Name: "deliver_policy", Doc: "start consumers at the end, at a sequence or at a time", Weight: 2},
		{Name: "replay_original", Doc: "deliver at the pace of the publishers", Weight: 0.3},
		{Name: "headers_only", Doc: "deliver no payloads"},
		{Name: "ack_all", Doc: "acknowledge all earlier messages with each ack"},
		{Name: "ack_none", Doc: "deliver without acks"},
		{Name: "ack_flow_control", Doc: "acknowledge by flow control", Since: v214, Needs: push},
		{Name: "max_deliver", Doc: "limit the deliveries of a message", Needs: []string{"no_answer"}},
		{Name: "backoff", Doc: "wait longer for each further ack", Needs: []string{"no_answer"}},
		{Name: "max_ack_pending", Doc: "limit the unacknowledged messages"},
		{Name: "no_answer", Doc: "acknowledge late, out of order or never", Weight: 2},
		{Name: "nak", Doc: "refuse messages, also with a delay, and ask for more time", Weight: 2},
		{Name: "term", Doc: "end the deliveries of messages"},
		{Name: "pull_limits", Doc: "limit the size, the time and the number of pulls"},
		{Name: "pull_max_bytes", Doc: "pull by bytes, and with heartbeats"},
		{Name: "overflow", Doc: "pull only above a backlog", Since: v211},
		{Name: "pinned_client", Doc: "pin consumers to one client, and unpin them", Since: v211},
		{Name: "prioritized", Doc: "pull with priorities", Since: v212},
		{Name: "push", Doc: "subscribe to push consumers"},
		{Name: "deliver_group", Doc: "share push consumers in a queue group", Needs: push},
		{Name: "flow_control", Doc: "give push consumers flow control, heartbeats and a rate limit", Needs: push},
	}
	for i := range all {
		all[i].Needs = append(slices.Clip(all[i].Needs), "consumers")
	}
	return append(all, Feature{Name: "consumers", Doc: "create consumers, pull and acknowledge", Weight: 8})
}

// randomConsumerConfig returns a random consumer configuration that s should accept.
func (a *actor) randomConsumerConfig(s stream, name string) jetstream.ConsumerConfig {
	cfg := jetstream.ConsumerConfig{Name: name, Durable: name, MemoryStorage: a.sometimesUse("mem_storage")}
	if a.sometimesUse("ephemeral") {
		cfg.Durable = ""
	}
	if a.sometimesUse("inactive_threshold") {
		cfg.InactiveThreshold = oneOf(a, 200*time.Millisecond, 2*time.Second, time.Minute)
	}
	if a.sometimesUse("consumer_replicas") && s.Retention == jetstream.LimitsPolicy {
		// With other retention policies, the server requires the stream's replica count.
		cfg.Replicas = 1 + a.rand.IntN(max(1, s.Replicas))
	}
	if a.sometimesUse("replay_original") {
		cfg.ReplayPolicy = jetstream.ReplayOriginalPolicy
	}
	if a.featureEnabled("pause") && a.oneIn(4) {
		until := time.Now().Add(time.Second).UTC()
		cfg.PauseUntil = &until
	}
	if a.sometimesUse("filter_subject") || a.sometimesUse("filter_subjects") {
		a.setFilters(s, &cfg)
	}
	if s.Retention != jetstream.WorkQueuePolicy { // a work queue restricts the deliver and ack policies
		if a.sometimesUse("deliver_policy") {
			a.setDeliverPolicy(s, &cfg)
		}
		if a.sometimesUse("ack_all") {
			cfg.AckPolicy = jetstream.AckAllPolicy
		} else if a.sometimesUse("ack_none") {
			cfg.AckPolicy = jetstream.AckNonePolicy
		}
	}
	if a.sometimesUse("push") {
		a.setPushOptions(&cfg)
	} else {
		a.setPullOptions(&cfg)
	}
	a.setUpdatableOptions(&cfg)
	return cfg
}

// randomConsumerUpdate returns cfg with either new filters or new values for the other updatable options.
func (a *actor) randomConsumerUpdate(s stream, cfg jetstream.ConsumerConfig) jetstream.ConsumerConfig {
	if !a.sometimesUse("consumer_refilter") {
		a.setUpdatableOptions(&cfg)
		return cfg
	}
	cfg.FilterSubject, cfg.FilterSubjects = "", nil
	if !a.oneIn(4) {
		a.setFilters(s, &cfg)
	}
	return cfg
}

// setFilters gives cfg one or more random filters.
func (a *actor) setFilters(s stream, cfg *jetstream.ConsumerConfig) {
	if !a.sometimesUse("filter_subjects") {
		cfg.FilterSubject = a.randomFilter(s)
		return
	}
	a.setSeveralFilters(s, cfg)
}

// setSeveralFilters gives cfg random filters, none of which is a subset of another.
func (a *actor) setSeveralFilters(s stream, cfg *jetstream.ConsumerConfig) {
	for range oneOf(a, 2, 3, 5) {
		f := oneOf(a, a.randomFilter, a.randomSubject)(s) // pick one of the two generators, and call it
		if !slices.ContainsFunc(cfg.FilterSubjects, func(g string) bool {
			return subject.Covers(f, g) || subject.Covers(g, f)
		}) {
			cfg.FilterSubjects = append(cfg.FilterSubjects, f)
		}
	}
}

func (a *actor) setDeliverPolicy(s stream, cfg *jetstream.ConsumerConfig) {
	cfg.DeliverPolicy = oneOf(a, jetstream.DeliverLastPolicy, jetstream.DeliverNewPolicy,
		jetstream.DeliverByStartSequencePolicy, jetstream.DeliverByStartTimePolicy, jetstream.DeliverLastPerSubjectPolicy)
	switch policy := cfg.DeliverPolicy; {
	case policy == jetstream.DeliverByStartSequencePolicy:
		cfg.OptStartSeq = a.randomSequence(s)
	case policy == jetstream.DeliverByStartTimePolicy:
		start := time.Now().Add(-time.Duration(a.rand.Int64N(int64(oneOf(a, time.Second, 30*time.Second))))).UTC()
		cfg.OptStartTime = &start
	case policy == jetstream.DeliverLastPerSubjectPolicy && cfg.FilterSubject == "" && cfg.FilterSubjects == nil:
		cfg.FilterSubject = ">" // the server requires a filter with this policy
	}
}

func (a *actor) setPushOptions(cfg *jetstream.ConsumerConfig) {
	cfg.DeliverSubject = "push." + a.uniqueID()
	switch {
	case a.sometimesUse("ack_flow_control"):
		cfg.AckPolicy = jetstream.AckFlowControlPolicy
		cfg.FlowControl = true
		cfg.IdleHeartbeat = time.Second
	case a.sometimesUse("deliver_group"):
		cfg.DeliverGroup = "workers"
	case a.sometimesUse("flow_control"):
		cfg.FlowControl = !a.oneIn(4)
		cfg.IdleHeartbeat = time.Second
		cfg.RateLimit = oneOf[uint64](a, 0, 50e6)
	}
}

func (a *actor) setPullOptions(cfg *jetstream.ConsumerConfig) {
	if a.sometimesUse("pull_limits") {
		cfg.MaxWaiting = oneOf(a, 1, 2)
		cfg.MaxRequestBatch = oneOf(a, 0, 5)
		// A lower limit would make the server reject the pulls of the final audit, which drains every consumer.
		cfg.MaxRequestExpires = oneOf(a, 0, auditPullExpiry)
		cfg.MaxRequestMaxBytes = oneOf(a, 0, 1<<12)
	}
	switch {
	case a.sometimesUse("pinned_client"):
		cfg.PriorityPolicy = jetstream.PriorityPolicyPinned
		cfg.PinnedTTL = oneOf(a, 200*time.Millisecond, time.Second)
	case a.sometimesUse("overflow"):
		cfg.PriorityPolicy = jetstream.PriorityPolicyOverflow
	case a.sometimesUse("prioritized"):
		cfg.PriorityPolicy = jetstream.PriorityPolicyPrioritized
	default:
		return
	}
	cfg.PriorityGroups = []string{priorityGroup}
}

// setUpdatableOptions picks the options that an update may change. Ack waits and backoffs are short, so that the
// audit can wait for every redelivery.
func (a *actor) setUpdatableOptions(cfg *jetstream.ConsumerConfig) {
	cfg.HeadersOnly = a.sometimesUse("headers_only")
	if a.sometimesUse("consumer_metadata") {
		cfg.Metadata = map[string]string{"owner": a.uniqueID()}
		cfg.SampleFrequency = oneOf(a, "50%", "100")
	}
	if cfg.AckPolicy != jetstream.AckNonePolicy && a.sometimesUse("max_ack_pending") {
		cfg.MaxAckPending = oneOf(a, 1, 3, 10)
	}
	if cfg.AckPolicy == jetstream.AckNonePolicy || cfg.AckPolicy == jetstream.AckFlowControlPolicy {
		return // neither policy redelivers
	}
	cfg.AckWait = oneOf(a, 300*time.Millisecond, time.Second, 2*time.Second)
	cfg.BackOff = nil
	cfg.MaxDeliver = -1 // unlimited
	if a.sometimesUse("backoff") {
		cfg.BackOff = []time.Duration{cfg.AckWait, cfg.AckWait + time.Second}
		cfg.MaxDeliver = 100
	}
	if a.sometimesUse("max_deliver") {
		cfg.MaxDeliver = len(cfg.BackOff) + oneOf(a, 1, 2, 3) // the server rejects a limit below the number of backoffs
	}
}
