package check

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"time"

	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// forever is a time after the end of every record.
const forever = math.MaxInt64

// The configurations are those of package model.
type (
	streamConfig   = jsmodel.StreamConfig
	consumerConfig = jsmodel.ConsumerConfig
)

// Values of configurations.
const (
	interest   = "interest"
	workQueue  = "workqueue"
	discardNew = "new"
	ackNone    = "none"
	ackEach    = "explicit"
)

func parseStream(text string) *streamConfig { return jsmodel.ParseConfig([]byte(text)) }

// parseConsumer returns nil for "", and for what is no configuration.
func parseConsumer(text string) *consumerConfig {
	c := &consumerConfig{}
	if json.Unmarshal([]byte(text), c) != nil {
		return nil
	}
	return c
}

// life returns the least and the most time for which a stream keeps a message with the TTL of an
// operation.
func life(c *streamConfig, ttl int64) (least, most int64) {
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

// waits returns the least and the most time between two deliveries of a message without an ack.
func waits(c *consumerConfig) (least, most int64) {
	if len(c.BackOff) > 0 {
		return max(1, slices.Min(c.BackOff)), slices.Max(c.BackOff)
	}
	wait := cmp.Or(c.AckWait, int64(30*time.Second))
	return wait, wait
}

// version is a configuration with the time in which it may have been in force. The times of
// versions overlap, because a change takes effect at an unknown moment.
type version[C any] struct {
	Span
	config *C // nil while the stream or consumer does not exist
}

// timeline is the versions of one stream or consumer, oldest first.
type timeline[C any] []version[C]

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
