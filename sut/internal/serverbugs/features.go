package serverbugs

import (
	"slices"
	"time"
)

// Many known nats-server bugs affect only streams that use certain features. This file recognizes those features in a
// stream's configuration, so that a user is told only about the bugs that can affect their streams.

// Stream holds the parts of a stream's configuration that determine which bugs can affect it.
type Stream struct {
	Replicas       int        `json:"num_replicas"`
	Storage        string     `json:"storage"`
	PersistMode    string     `json:"persist_mode"`
	Retention      string     `json:"retention"`
	Compression    string     `json:"compression"`
	FirstSeq       uint64     `json:"first_seq"`
	MaxMsgsPer     int64      `json:"max_msgs_per_subject"`
	DiscardNewPer  bool       `json:"discard_new_per_subject"`
	AllowAtomic    bool       `json:"allow_atomic"`
	AllowCounter   bool       `json:"allow_msg_counter"`
	AllowDirect    bool       `json:"allow_direct"`
	AllowSchedules bool       `json:"allow_msg_schedules"`
	AllowTTL       bool       `json:"allow_msg_ttl"`
	Mirror         *Origin    `json:"mirror"`
	Sources        []Origin   `json:"sources"`
	Consumers      []Consumer `json:"-"`
}

// Origin is the upstream of a mirror or source.
type Origin struct {
	Name       string     `json:"name"`
	Transforms []struct{} `json:"subject_transforms"`
}

// Consumer holds the parts of a consumer's configuration that determine which bugs can affect it.
type Consumer struct {
	AckPolicy   string          `json:"ack_policy"`
	Filter      string          `json:"filter_subject"`
	Filters     []string        `json:"filter_subjects"`
	FlowControl bool            `json:"flow_control"`
	MaxDeliver  int             `json:"max_deliver"`
	RateLimit   uint64          `json:"rate_limit_bps"`
	Replay      string          `json:"replay_policy"`
	BackOff     []time.Duration `json:"backoff"`
	Inactive    time.Duration   `json:"inactive_threshold"`
}

// A Feature is a property that a stream must have for a bug to affect it.
type Feature struct {
	Name   string             // for display
	UsedBy func(*Stream) bool // reports whether the stream uses the feature
}

// Features maps the words in [Bug.Needs] to stream features. Package checkup defines the server features.
var Features = map[string]Feature{
	"consumers": {"consumers", func(c *Stream) bool { return len(c.Consumers) > 0 }},
	"file":      {"file storage", func(c *Stream) bool { return c.Storage == "file" }},
	"replicas":  {"replicas", func(c *Stream) bool { return c.Replicas > 1 }},

	"acked": {"retention by acks", func(c *Stream) bool {
		return c.Retention == "interest" || c.Retention == "workqueue"
	}},
	"atomic":      {"atomic batches", func(c *Stream) bool { return c.AllowAtomic }},
	"compression": {"compression", func(c *Stream) bool { return c.Compression == "s2" }},
	"counters":    {"counters", func(c *Stream) bool { return c.AllowCounter }},
	"direct":      {"direct gets", func(c *Stream) bool { return c.AllowDirect }},
	"first-seq":   {"first_seq", func(c *Stream) bool { return c.FirstSeq > 1 }},
	"interest":    {"interest retention", func(c *Stream) bool { return c.Retention == "interest" }},
	"memory":      {"memory storage", func(c *Stream) bool { return c.Storage == "memory" }},
	"mirror":      {"mirrors", func(c *Stream) bool { return c.Mirror != nil }},
	"per-subject": {"buckets or limits per subject", func(c *Stream) bool { return c.MaxMsgsPer > 0 }},
	"schedules":   {"schedules", func(c *Stream) bool { return c.AllowSchedules }},
	"sources":     {"sources", func(c *Stream) bool { return len(c.Sources) > 0 }},
	"ttl":         {"message TTLs", func(c *Stream) bool { return c.AllowTTL }},
	"workqueue":   {"work queues", func(c *Stream) bool { return c.Retention == "workqueue" }},

	"discard-per-subject": {"discard_new_per_subject", func(c *Stream) bool { return c.DiscardNewPer }},

	"ack-all":      inConsumers("the ack policy all", func(c Consumer) bool { return c.AckPolicy == "all" }),
	"backoff":      inConsumers("a backoff", func(c Consumer) bool { return len(c.BackOff) > 0 }),
	"inactive":     inConsumers("inactive_threshold", func(c Consumer) bool { return c.Inactive > 0 }),
	"filters":      inConsumers("filters", func(c Consumer) bool { return c.Filter != "" || len(c.Filters) > 0 }),
	"flow-control": inConsumers("flow control", func(c Consumer) bool { return c.FlowControl }),
	"max-deliver":  inConsumers("max_deliver", func(c Consumer) bool { return c.MaxDeliver > 0 }),
	"multi-filter": inConsumers("several filters", func(c Consumer) bool { return len(c.Filters) > 1 }),
	"rate-limit":   inConsumers("rate limits", func(c Consumer) bool { return c.RateLimit > 0 }),

	"replay-original": inConsumers("the replay policy original", func(c Consumer) bool { return c.Replay == "original" }),

	// The ack policy flow_control marks the consumer of a source. That consumer is on the upstream stream, so it
	// shows that the stream is sourced even if the sourcing stream is elsewhere.
	"sourced": inConsumers("a filtered source of it", func(c Consumer) bool {
		return c.AckPolicy == "flow_control" && (c.Filter != "" || len(c.Filters) > 0)
	}),
}

// inConsumers returns a feature that a stream has if has reports true for any of its consumers.
func inConsumers(name string, has func(Consumer) bool) Feature {
	return Feature{name, func(s *Stream) bool { return slices.ContainsFunc(s.Consumers, has) }}
}
