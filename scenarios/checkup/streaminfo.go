package checkup

import (
	"encoding/json"
	"time"
)

// The types in this file decode stream and consumer info, which has the same form in jsz and in the
// JetStream API. Policies are plain strings, because nats-server's enum types fail to decode the
// values that newer releases add.

// raftGroup describes the Raft group of a stream or consumer, as one server sees it.
type raftGroup struct {
	Name    string     `json:"name"` // the cluster's name
	Raft    string     `json:"raft_group"`
	Leader  string     `json:"leader"`
	Peers   []peer     `json:"replicas"` // the members other than the reporting server
	Desired *migration `json:"desired"`  // set while the group is being scaled or moved
}

// migration describes a scaling or move that is in progress.
type migration struct {
	Began timestamp `json:"created"`
}

type streamInfo struct {
	Name      string         `json:"name"` // set only in jsz
	Created   timestamp      `json:"created"`
	Now       timestamp      `json:"ts"` // by the server's clock; for jsz, set by mergeReplicas
	Config    streamConfig   `json:"config"`
	State     streamState    `json:"state"`
	Group     *raftGroup     `json:"cluster"` // nil on a server without a cluster
	Consumers []consumerInfo `json:"consumer_detail"`
	Mirror    *origin        `json:"mirror"`
	Sources   []origin       `json:"sources"`

	raw     json.RawMessage   // the server's JSON, if snapshot.keepRawJSON is set
	samples map[string]sample // by check ID
}

type streamConfig struct {
	Name         string         `json:"name"`
	Subjects     []string       `json:"subjects"`
	Replicas     int            `json:"num_replicas"`
	Storage      string         `json:"storage"`
	Compression  string         `json:"compression"`
	PersistMode  string         `json:"persist_mode"`
	Retention    string         `json:"retention"`
	Discard      string         `json:"discard"`
	FirstSeq     uint64         `json:"first_seq"`
	MaxBytes     int64          `json:"max_bytes"`
	MaxMsgs      int64          `json:"max_msgs"`
	MaxMsgsPer   int64          `json:"max_msgs_per_subject"`
	MaxMsgSize   int            `json:"max_msg_size"`
	Duplicates   time.Duration  `json:"duplicate_window"`
	MaxConsumers int            `json:"max_consumers"`
	MaxAge       time.Duration  `json:"max_age"`
	MarkerTTL    time.Duration  `json:"subject_delete_marker_ttl"`
	Placement    *placement     `json:"placement"`
	Mirror       *originConfig  `json:"mirror"`
	Sources      []originConfig `json:"sources"`
	Transform    *transform     `json:"subject_transform"`
	Republish    *transform     `json:"republish"`

	DiscardNewPer  bool `json:"discard_new_per_subject"`
	Sealed         bool `json:"sealed"`
	DenyDelete     bool `json:"deny_delete"`
	DenyPurge      bool `json:"deny_purge"`
	MirrorDirect   bool `json:"mirror_direct"`
	AllowDirect    bool `json:"allow_direct"`
	AllowRollup    bool `json:"allow_rollup_hdrs"`
	AllowTTL       bool `json:"allow_msg_ttl"`
	AllowCounter   bool `json:"allow_msg_counter"`
	AllowAtomic    bool `json:"allow_atomic"`
	AllowBatched   bool `json:"allow_batched"`
	AllowSchedules bool `json:"allow_msg_schedules"`
}

type placement struct {
	Cluster string   `json:"cluster"`
	Tags    []string `json:"tags"`
}

type transform struct {
	From string `json:"src"`
	To   string `json:"dest"`
}

type streamState struct {
	Msgs      uint64    `json:"messages"`
	Bytes     uint64    `json:"bytes"`
	First     uint64    `json:"first_seq"`
	Last      uint64    `json:"last_seq"`
	FirstTime timestamp `json:"first_ts"`
	LastTime  timestamp `json:"last_ts"`
	Subjects  uint64    `json:"num_subjects"`
	Consumers int       `json:"consumer_count"`
}

type consumerInfo struct {
	Name        string         `json:"name"`
	Created     timestamp      `json:"created"`
	Now         timestamp      `json:"ts"` // by the server's clock
	Config      consumerConfig `json:"config"`
	Group       *raftGroup     `json:"cluster"`
	Delivered   sequenceInfo   `json:"delivered"`
	AckFloor    sequenceInfo   `json:"ack_floor"`
	AckPending  int            `json:"num_ack_pending"`
	Redelivered int            `json:"num_redelivered"`
	Waiting     int            `json:"num_waiting"` // number of waiting pull requests
	Pending     uint64         `json:"num_pending"` // undelivered messages; valid only on the leader
	PushBound   bool           `json:"push_bound"`
	Paused      bool           `json:"paused"`

	raw json.RawMessage // the server's JSON, if snapshot.keepRawJSON is set
}

type consumerConfig struct {
	Durable           string          `json:"durable_name"`
	Replicas          int             `json:"num_replicas"` // 0 for as many as the stream has
	DeliverPolicy     string          `json:"deliver_policy"`
	StartSeq          uint64          `json:"opt_start_seq"`
	AckPolicy         string          `json:"ack_policy"`
	AckWait           time.Duration   `json:"ack_wait"`
	BackOff           []time.Duration `json:"backoff"`
	MaxDeliver        int             `json:"max_deliver"`
	MaxAckPending     int             `json:"max_ack_pending"`
	Filter            string          `json:"filter_subject"`
	Filters           []string        `json:"filter_subjects"`
	ReplayPolicy      string          `json:"replay_policy"`
	RateLimit         uint64          `json:"rate_limit_bps"`
	DeliverSubject    string          `json:"deliver_subject"` // set for push consumers
	PriorityPolicy    string          `json:"priority_policy"`
	InactiveThreshold time.Duration   `json:"inactive_threshold"`
	PauseUntil        timestamp       `json:"pause_until"`
	FlowControl       bool            `json:"flow_control"`
	Memory            bool            `json:"mem_storage"`
}

// sequenceInfo is a consumer's last delivered message or its ack floor.
type sequenceInfo struct {
	Consumer uint64    `json:"consumer_seq"`
	Stream   uint64    `json:"stream_seq"`
	ActiveAt timestamp `json:"last_active"` // time of the last delivery or ack under the current leader
}

// originConfig is the configuration of a mirror or source. Name is the origin, the stream that is
// copied.
type originConfig struct {
	Name       string      `json:"name"`
	StartSeq   uint64      `json:"opt_start_seq"`
	StartTime  timestamp   `json:"opt_start_time"`
	Filter     string      `json:"filter_subject"`
	Transforms []transform `json:"subject_transforms"`
	External   *external   `json:"external"`
}

// external holds the API prefix of an origin in another account or domain.
type external struct {
	API string `json:"api"`
}

// origin is the status of a mirror or source, as reported by the copying stream.
type origin struct {
	originConfig
	Lag          uint64        `json:"lag"`
	Seq          uint64        `json:"seq"`    // last origin sequence copied; 0 in older releases
	SinceContact time.Duration `json:"active"` // time since the last contact; negative for never
	Error        *struct {
		Description string `json:"description"`
	} `json:"error"`
}

// timestamp is a time in nanoseconds since the Unix epoch, or 0 if unset. Unlike a time.Time, it
// can be compared with ==, and it takes a third of the memory.
type timestamp int64

// UnmarshalText parses an RFC 3339 time. Times outside the years 1970 to 2262 are clamped.
func (ts *timestamp) UnmarshalText(b []byte) error {
	var t time.Time
	err := t.UnmarshalText(b)
	*ts = timestampOf(t)
	return err
}

func timestampOf(t time.Time) timestamp { return timestamp(max(t.Sub(time.Unix(0, 0)), 0)) }

func (ts timestamp) since(earlier timestamp) time.Duration { return time.Duration(ts - earlier) }

func (ts timestamp) String() string { return time.Unix(0, int64(ts)).UTC().Format(time.RFC3339) }
