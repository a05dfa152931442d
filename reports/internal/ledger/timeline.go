package ledger

import (
	"encoding/json"
	"iter"
	"reflect"
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file keeps the configurations that a stream or consumer may have had over a test run. Times are
// nanoseconds on the history's clock, a [Span] is the interval from From to To, and forever is later than the
// end of the run.

// parseStream returns nil if text is empty or not a configuration.
func parseStream(text string) *streamConfig {
	c := semantics.ParseConfig([]byte(text))
	if c != nil {
		c.Fields = nil // equal configurations may be written differently
	}
	return c
}

// parseConsumer returns nil if text is empty or not a configuration.
func parseConsumer(text string) *consumerConfig {
	c := &consumerConfig{}
	if json.Unmarshal([]byte(text), c) != nil {
		return nil
	}
	return c
}

// version is a configuration with the span in which it may have applied. The spans of versions
// overlap, because a change takes effect at an unknown moment: during an update from 5s to 6s,
// either configuration may apply. Rules use Always to require something and Ever to allow it.
type version[C any] struct {
	Span
	config *C // nil while the stream or consumer does not exist
}

// timeline is the versions of one stream or consumer, oldest first.
type timeline[C any] []version[C]

// replace adds a version that takes effect within a span. If the span has no end, the
// change may never take effect, so the earlier versions remain possible.
func (t *timeline[C]) replace(within Span, config *C) {
	if config != nil && t.knownToHave(config, within.To) {
		return
	}
	for i := range *t {
		(*t)[i].To = min((*t)[i].To, within.To)
	}
	*t = append(*t, version[C]{Span: since(within.From), config: config})
}

// knownToHave reports whether the last version equals config and had replaced all others by the
// given time.
func (t timeline[C]) knownToHave(config *C, by int64) bool {
	n := len(t)
	if n == 0 || !reflect.DeepEqual(t[n-1].config, config) {
		return false
	}
	return n == 1 || t[n-2].To <= by
}

// Always reports whether the stream or consumer certainly existed during a span, and f is true of
// every configuration that it may have had.
func (t timeline[C]) Always(during Span, f func(*C) bool) bool {
	return !slices.ContainsFunc(t, func(v version[C]) bool {
		return v.Overlaps(during) && (v.config == nil || !f(v.config))
	})
}

// Ever reports whether f is true of a configuration that may have applied during a span.
func (t timeline[C]) Ever(during Span, f func(*C) bool) bool {
	return slices.ContainsFunc(t, func(v version[C]) bool {
		return v.Overlaps(during) && v.config != nil && f(v.config)
	})
}

// Latest returns the last configuration that the stream or consumer had.
func (t timeline[C]) Latest() *C {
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

// AnyConfig always returns true. With Always or Ever, it tests whether a stream or consumer
// existed.
func AnyConfig[C any](*C) bool { return true }

// since yields the versions with a configuration that may have applied from a time on.
func (t timeline[C]) since(at int64) iter.Seq2[int, version[C]] {
	return func(yield func(int, version[C]) bool) {
		for k, v := range t {
			if v.config != nil && v.To >= at && !yield(k, v) {
				return
			}
		}
	}
}
