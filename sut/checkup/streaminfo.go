package checkup

import (
	"encoding/json"
	"time"
)

// These types are parts of nats-server's answers, which are the same in jsz and in the JetStream API.
// Policies are strings: the server's own types refuse the values that a newer release adds.

type group struct {
	Name    string     `json:"name"` // of the cluster
	Raft    string     `json:"raft_group"`
	Leader  string     `json:"leader"`
	Peers   []peer     `json:"replicas"`
	Desired *migration `json:"desired"`
}

// migration is the scaling or move of a group.
type migration struct {
	Began instant `json:"created"`
}

type streamInfo struct {
	Name      string         `json:"name"` // in jsz
	Created   instant        `json:"created"`
	Now       instant        `json:"ts"` // by the server's clock; not in jsz
	Config    streamConfig   `json:"config"`
	State     state          `json:"state"`
	Group     *group         `json:"cluster"` // nil on a server without a cluster
	Consumers []consumerInfo `json:"consumer_detail"`
	Mirror    *origin        `json:"mirror"`
	Sources   []origin       `json:"sources"`

	raw     json.RawMessage
	samples map[string]sample // by check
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

type state struct {
	Msgs      uint64  `json:"messages"`
	Bytes     uint64  `json:"bytes"`
	First     uint64  `json:"first_seq"`
	Last      uint64  `json:"last_seq"`
	FirstTime instant `json:"first_ts"`
	LastTime  instant `json:"last_ts"`
	Subjects  uint64  `json:"num_subjects"`
	Consumers int     `json:"consumer_count"`
}

type consumerInfo struct {
	Name        string         `json:"name"`
	Created     instant        `json:"created"`
	Now         instant        `json:"ts"` // by the server's clock
	Config      consumerConfig `json:"config"`
	Group       *group         `json:"cluster"`
	Delivered   position       `json:"delivered"`
	AckFloor    position       `json:"ack_floor"`
	AckPending  int            `json:"num_ack_pending"`
	Redelivered int            `json:"num_redelivered"`
	Waiting     int            `json:"num_waiting"` // pull requests
	Pending     uint64         `json:"num_pending"` // messages not yet delivered; only the leader counts
	PushBound   bool           `json:"push_bound"`
	Paused      bool           `json:"paused"`

	raw json.RawMessage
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
	DeliverSubject    string          `json:"deliver_subject"` // of a push consumer
	PriorityPolicy    string          `json:"priority_policy"`
	InactiveThreshold time.Duration   `json:"inactive_threshold"`
	PauseUntil        instant         `json:"pause_until"`
	FlowControl       bool            `json:"flow_control"`
	Memory            bool            `json:"mem_storage"`
}

// position is how far a consumer has delivered, or was acknowledged.
type position struct {
	Consumer uint64  `json:"consumer_seq"`
	Stream   uint64  `json:"stream_seq"`
	Active   instant `json:"last_active"` // the last delivery or ack under this leader
}

// originConfig says what a mirror or source copies.
type originConfig struct {
	Name       string      `json:"name"`
	StartSeq   uint64      `json:"opt_start_seq"`
	StartTime  instant     `json:"opt_start_time"`
	Filter     string      `json:"filter_subject"`
	Transforms []transform `json:"subject_transforms"`
	External   *external   `json:"external"`
}

// external is the way to an origin in another account or domain.
type external struct {
	API string `json:"api"`
}

// origin is a stream that another one copies.
type origin struct {
	originConfig
	Lag    uint64        `json:"lag"`
	Seq    uint64        `json:"seq"`    // the last one copied; older releases do not tell
	Active time.Duration `json:"active"` // since it was last heard of; negative for never
	Error  *struct {
		Description string `json:"description"`
	} `json:"error"`
}

// instant is a time in nanoseconds since 1970, or 0 for none. Unlike a time.Time it can be compared
// with ==, and it takes a third of the memory.
type instant int64

// UnmarshalText reads RFC 3339. Times beyond the year 2262 become that year.
func (i *instant) UnmarshalText(b []byte) error {
	var t time.Time
	err := t.UnmarshalText(b)
	*i = instantOf(t)
	return err
}

func instantOf(t time.Time) instant { return instant(max(t.Sub(time.Unix(0, 0)), 0)) }

func (i instant) since(earlier instant) time.Duration { return time.Duration(i - earlier) }

func (i instant) String() string { return time.Unix(0, int64(i)).UTC().Format(time.RFC3339) }
