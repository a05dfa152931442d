package generate

import (
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

// priorityGroup is the one group that a consumer can have.
const priorityGroup = "jobs"

func consumerFeatures() []Feature {
	push, update := []string{"push"}, []string{"consumer_update"}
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

// drawConsumer draws a configuration that the stream should accept.
func (a *actor) drawConsumer(s stream, name string) jetstream.ConsumerConfig {
	cfg := jetstream.ConsumerConfig{Name: name, Durable: name, MemoryStorage: a.uses("mem_storage")}
	if a.uses("ephemeral") {
		cfg.Durable = ""
	}
	if a.uses("inactive_threshold") {
		cfg.InactiveThreshold = among(a, 200*time.Millisecond, 2*time.Second, time.Minute)
	}
	if a.uses("consumer_replicas") && s.Retention == jetstream.LimitsPolicy {
		cfg.Replicas = 1 + a.rand.IntN(max(1, s.Replicas))
	}
	if a.uses("replay_original") {
		cfg.ReplayPolicy = jetstream.ReplayOriginalPolicy
	}
	if a.on("pause") && a.oneIn(4) {
		until := time.Now().Add(time.Second).UTC()
		cfg.PauseUntil = &until
	}
	if a.uses("filter_subject") || a.uses("filter_subjects") {
		a.drawFilters(s, &cfg)
	}
	if s.Retention != jetstream.WorkQueuePolicy {
		if a.uses("deliver_policy") {
			a.drawStart(s, &cfg)
		}
		if a.uses("ack_all") {
			cfg.AckPolicy = jetstream.AckAllPolicy
		} else if a.uses("ack_none") {
			cfg.AckPolicy = jetstream.AckNonePolicy
		}
	}
	if a.uses("push") {
		a.drawPush(&cfg)
	} else {
		a.drawPull(&cfg)
	}
	a.drawConsumerLimits(&cfg)
	return cfg
}

// editConsumer changes what an update may change.
func (a *actor) editConsumer(s stream, cfg jetstream.ConsumerConfig) jetstream.ConsumerConfig {
	if !a.uses("consumer_refilter") {
		a.drawConsumerLimits(&cfg)
	} else if cfg.FilterSubject, cfg.FilterSubjects = "", nil; !a.oneIn(4) {
		a.drawFilters(s, &cfg)
	}
	return cfg
}

// drawFilters draws one filter, or several.
func (a *actor) drawFilters(s stream, cfg *jetstream.ConsumerConfig) {
	if !a.uses("filter_subjects") {
		cfg.FilterSubject = a.filter(s)
		return
	}
	a.drawSeveralFilters(s, cfg)
}

// drawSeveralFilters draws some of which none covers another.
func (a *actor) drawSeveralFilters(s stream, cfg *jetstream.ConsumerConfig) {
	for range among(a, 2, 3, 5) {
		f := among(a, a.filter, a.subject)(s)
		if !slices.ContainsFunc(cfg.FilterSubjects, func(g string) bool {
			return subject.Covers(f, g) || subject.Covers(g, f)
		}) {
			cfg.FilterSubjects = append(cfg.FilterSubjects, f)
		}
	}
}

func (a *actor) drawStart(s stream, cfg *jetstream.ConsumerConfig) {
	cfg.DeliverPolicy = among(a, jetstream.DeliverLastPolicy, jetstream.DeliverNewPolicy,
		jetstream.DeliverByStartSequencePolicy, jetstream.DeliverByStartTimePolicy, jetstream.DeliverLastPerSubjectPolicy)
	switch policy := cfg.DeliverPolicy; {
	case policy == jetstream.DeliverByStartSequencePolicy:
		cfg.OptStartSeq = a.sequence(s)
	case policy == jetstream.DeliverByStartTimePolicy:
		start := time.Now().Add(-time.Duration(a.rand.Int64N(int64(among(a, time.Second, 30*time.Second))))).UTC()
		cfg.OptStartTime = &start
	case policy == jetstream.DeliverLastPerSubjectPolicy && cfg.FilterSubject == "" && cfg.FilterSubjects == nil:
		cfg.FilterSubject = ">"
	}
}

func (a *actor) drawPush(cfg *jetstream.ConsumerConfig) {
	cfg.DeliverSubject = "push." + a.id()
	switch {
	case a.uses("ack_flow_control"):
		cfg.AckPolicy, cfg.FlowControl, cfg.IdleHeartbeat = jetstream.AckFlowControlPolicy, true, time.Second
	case a.uses("deliver_group"):
		cfg.DeliverGroup = "workers"
	case a.uses("flow_control"):
		cfg.FlowControl, cfg.IdleHeartbeat, cfg.RateLimit = !a.oneIn(4), time.Second, among[uint64](a, 0, 50e6)
	}
}

func (a *actor) drawPull(cfg *jetstream.ConsumerConfig) {
	if a.uses("pull_limits") {
		cfg.MaxWaiting, cfg.MaxRequestBatch = among(a, 1, 2), among(a, 0, 5)
		cfg.MaxRequestExpires, cfg.MaxRequestMaxBytes = among(a, 0, auditPull), among(a, 0, 1<<12)
	}
	switch {
	case a.uses("pinned_client"):
		cfg.PriorityPolicy, cfg.PinnedTTL = jetstream.PriorityPolicyPinned, among(a, 200*time.Millisecond, time.Second)
	case a.uses("overflow"):
		cfg.PriorityPolicy = jetstream.PriorityPolicyOverflow
	case a.uses("prioritized"):
		cfg.PriorityPolicy = jetstream.PriorityPolicyPrioritized
	default:
		return
	}
	cfg.PriorityGroups = []string{priorityGroup}
}

// drawConsumerLimits draws the options that an update may change. No wait is long, so that the
// audit can sit it out.
func (a *actor) drawConsumerLimits(cfg *jetstream.ConsumerConfig) {
	cfg.HeadersOnly = a.uses("headers_only")
	if a.uses("consumer_metadata") {
		cfg.Metadata, cfg.SampleFrequency = map[string]string{"owner": a.id()}, among(a, "50%", "100")
	}
	if cfg.AckPolicy != jetstream.AckNonePolicy && a.uses("max_ack_pending") {
		cfg.MaxAckPending = among(a, 1, 3, 10)
	}
	if cfg.AckPolicy == jetstream.AckNonePolicy || cfg.AckPolicy == jetstream.AckFlowControlPolicy {
		return
	}
	cfg.AckWait, cfg.BackOff, cfg.MaxDeliver = among(a, 300*time.Millisecond, time.Second, 2*time.Second), nil, -1
	if a.uses("backoff") {
		cfg.BackOff, cfg.MaxDeliver = []time.Duration{cfg.AckWait, cfg.AckWait + time.Second}, 100
	}
	if a.uses("max_deliver") {
		cfg.MaxDeliver = len(cfg.BackOff) + among(a, 1, 2, 3)
	}
}
