package check

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// forever is a time after the end of every record.
const forever = math.MaxInt64

// streamConfig is the part of a stream's configuration that makes promises, as the API has it.
type streamConfig struct {
	Subjects      []string           `json:"subjects"`
	Retention     string             `json:"retention"`
	MaxMsgs       int64              `json:"max_msgs"`
	MaxBytes      int64              `json:"max_bytes"`
	MaxPerSubject int64              `json:"max_msgs_per_subject"`
	MaxMsgSize    int                `json:"max_msg_size"`
	MaxAge        int64              `json:"max_age"`
	Discard       string             `json:"discard"`
	NewPerSubject bool               `json:"discard_new_per_subject"`
	Duplicates    int64              `json:"duplicate_window"`
	Replicas      int                `json:"num_replicas"`
	AllowTTL      bool               `json:"allow_msg_ttl"`
	MarkerTTL     int64              `json:"subject_delete_marker_ttl"`
	Schedules     bool               `json:"allow_msg_schedules"`
	NoAck         bool               `json:"no_ack"`
	Transform     *jsmodel.Transform `json:"subject_transform"`
	Mirror        *source            `json:"mirror"`
	Sources       []*source          `json:"sources"`
}

// Values of configurations.
const (
	interest   = "interest"
	workQueue  = "workqueue"
	discardNew = "new"
	ackNone    = "none"
	ackEach    = "explicit"
)

// consumes reports whether the stream removes what its consumers are done with.
func (c *streamConfig) consumes() bool { return c.Retention == interest || c.Retention == workQueue }

// stores returns the subject under which the stream stores a message; "" if that is unknown.
func (c *streamConfig) stores(published string) string {
	if c.Transform == nil || published == "" {
		return published
	}
	if stored, ok := c.Transform.Apply(published); ok {
		return stored
	}
	return published
}

// life returns the least and the most time for which the stream keeps a message with a TTL, see
// [history.Op].
func (c *streamConfig) life(ttl int64) (least, most int64) {
	age := cmp.Or(c.MaxAge, forever)
	switch {
	case ttl == 0:
		return age, age
	case !c.AllowTTL: // a copy
		return age, forever
	case ttl < 0:
		return forever, forever
	}
	return min(age, ttl-ttl%int64(time.Second)), max(ttl, c.MarkerTTL) // the server counts whole seconds
}

func (c *streamConfig) origins() []*source {
	if c.Mirror != nil {
		return []*source{c.Mirror}
	}
	return c.Sources
}

// source is a mirror's or a source's configuration.
type source struct {
	Name       string              `json:"name"`
	StartSeq   uint64              `json:"opt_start_seq"`
	StartTime  time.Time           `json:"opt_start_time"`
	Filter     string              `json:"filter_subject"`
	Transforms []jsmodel.Transform `json:"subject_transforms"`
	External   struct {
		API string `json:"api"`
	} `json:"external"`
}

func (s *source) key() string { return history.OriginKey(s.Name, s.External.API) }

// same reports whether two sources copy the same messages.
func (s *source) same(o *source) bool {
	return s.key() == o.key() && s.Filter == o.Filter && slices.Equal(s.Transforms, o.Transforms)
}

// copies returns whether the source copies a subject, and as which one; "" if that is unknown.
func (s *source) copies(from string) (to string, ok choice) {
	switch {
	case s.Filter == "" && len(s.Transforms) == 0:
		return from, yes
	case from == "":
		return "", maybe
	}
	if s.Filter != "" && history.Matches(s.Filter, from) {
		return from, yes
	}
	for _, t := range s.Transforms {
		if to, ok := t.Apply(from); ok {
			return to, yes
		}
	}
	return "", no
}

// consumerConfig is the part of a consumer's configuration that makes promises.
type consumerConfig struct {
	Deliver     string    `json:"deliver_policy"`
	StartSeq    uint64    `json:"opt_start_seq"`
	StartTime   time.Time `json:"opt_start_time"`
	Ack         string    `json:"ack_policy"`
	AckWait     int64     `json:"ack_wait"`
	BackOff     []int64   `json:"backoff"`
	MaxDeliver  int       `json:"max_deliver"`
	MaxPending  int       `json:"max_ack_pending"`
	Filter      string    `json:"filter_subject"`
	Filters     []string  `json:"filter_subjects"`
	HeadersOnly bool      `json:"headers_only"`
	Inactive    int64     `json:"inactive_threshold"`
	Replicas    int       `json:"num_replicas"`
	InMemory    bool      `json:"mem_storage"`
}

// selects returns whether the filters match a subject, which is "" if it is unknown.
func (c *consumerConfig) selects(s string) choice {
	filters := c.Filters
	if c.Filter != "" {
		filters = []string{c.Filter}
	}
	switch {
	case len(filters) == 0:
		return yes
	case s == "":
		return maybe
	case slices.ContainsFunc(filters, func(f string) bool { return history.Matches(f, s) }):
		return yes
	}
	return no
}

// waits returns the least and the most time between two deliveries of a message without an ack.
func (c *consumerConfig) waits() (least, most int64) {
	if len(c.BackOff) > 0 {
		return max(1, slices.Min(c.BackOff)), slices.Max(c.BackOff)
	}
	wait := cmp.Or(c.AckWait, int64(30*time.Second))
	return wait, wait
}

// choice is an answer that the record may leave open.
type choice uint8

const (
	no choice = iota
	maybe
	yes
)

// version is a configuration with the time in which it may have been in force. The times of
// versions overlap, because a change takes effect at an unknown moment.
type version[C any] struct {
	Span
	config *C // nil while the stream or consumer does not exist
}

// timeline is the versions of one stream or consumer, oldest first.
type timeline[C any] []version[C]

// parseConfig returns nil for "", and for what is no configuration.
func parseConfig[C any](text string) *C {
	c := new(C)
	if json.Unmarshal([]byte(text), c) != nil {
		return nil
	}
	return c
}

// replace adds a version that takes effect within a span. A span without an end may never take
// effect.
func (t *timeline[C]) replace(within Span, config *C) {
	for i := range *t {
		(*t)[i].To = min((*t)[i].To, within.To)
	}
	*t = append(*t, version[C]{Span{within.From, forever}, config})
}

// always reports whether the stream or consumer certainly existed during a span, and f is true of
// every configuration that it may have had.
func (t timeline[C]) always(during Span, f func(*C) bool) bool {
	return !slices.ContainsFunc(t, func(v version[C]) bool {
		return v.overlaps(during) && (v.config == nil || !f(v.config))
	})
}

// ever reports whether f is true of a configuration that may have been in force during a span.
func (t timeline[C]) ever(during Span, f func(*C) bool) bool {
	return slices.ContainsFunc(t, func(v version[C]) bool {
		return v.overlaps(during) && v.config != nil && f(v.config)
	})
}

// latest returns the last configuration that the stream or consumer had.
func (t timeline[C]) latest() *C {
	for _, v := range slices.Backward(t) {
		if v.config != nil {
			return v.config
		}
	}
	return new(C)
}

// lastExisted returns until when the stream or consumer may have existed; 0 for never.
func (t timeline[C]) lastExisted() (until int64) {
	for _, v := range t {
		if v.config != nil {
			until = max(until, v.To)
		}
	}
	return until
}

func anyConfig[C any](*C) bool { return true }

func (s Span) overlaps(o Span) bool { return s.From <= o.To && o.From <= s.To }

// since is the time from t on.
func since(t int64) Span { return Span{t, forever} }

// later adds times, which may be forever.
func later(t, d int64) int64 {
	if t > forever-d {
		return forever
	}
	return t + d
}
