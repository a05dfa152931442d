package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// What one sampler may cost at one look.
const (
	maxSampled     = 200 // streams
	maxSampleTime  = time.Second
	maxSampleBytes = 256 << 20
	samplesEach    = 8       // messages of a stream
	blockSize      = 8 << 20 // a server loads up to this much to read one message
)

var errPartlyRead = errors.New("the stream needs more reads than a sample has")

// sampler is an invariant that reads messages, which only a user of the stream's account may do.
// The second look reads again only where the first found a violation.
type sampler struct {
	check
	applies func(streamView) bool
	direct  bool // it needs allow_direct
	read    func(context.Context, streamView) ([]violation, error)
}

// sample is what a sampler found in one stream.
type sample struct {
	violations []violation
	err        error
}

func (p sampler) asCheck() check {
	c := p.check
	c.needs, c.passes, c.probe, c.judge = accountAccess, true, p.take, p.findings
	return c
}

// take begins with another stream each time, so that repeated checkups cover a large account.
func (p sampler) take(ctx context.Context, s *snapshot) {
	var due []streamView
	for i := range s.Streams {
		v, ok := s.view(&s.Streams[i])
		if !ok || v.api == nil || !v.reliable() || !p.applies(v) {
			continue
		}
		if p.direct && !v.Config.AllowDirect {
			continue
		}
		if first, ok := v.was.samples[p.id]; s.before == nil || len(first.violations) > 0 {
			due = append(due, v)
		} else if ok {
			v.keep(p.id, first)
		}
	}
	start := s.At.Nanosecond() / int(time.Microsecond) % max(len(due), 1)
	due = slices.Concat(due[start:], due[:start])[:min(len(due), maxSampled)]
	var cost atomic.Uint64
	began := time.Now()
	each(ctx, due, func(v *streamView) {
		bytes := min(v.State.Bytes, samplesEach*blockSize)
		if s.before == nil { // only the first look has a budget
			if time.Since(began) > maxSampleTime {
				return
			}
			if spent := cost.Add(bytes); spent > maxSampleBytes {
				return
			}
		}
		found, err := p.read(ctx, *v)
		if s.before != nil {
			found = lasting(v.was.samples[p.id].violations, found)
		}
		v.keep(p.id, sample{found, err})
	})
}

func (st *stream) keep(id string, result sample) {
	if st.samples == nil {
		st.samples = map[string]sample{}
	}
	st.samples[id] = result
}

func (p sampler) findings(s *snapshot) []Finding {
	unread := map[string][]string{} // streams, by what they need
	all := ofStreams(func(v streamView) []violation {
		var needs string
		switch result, ok := v.samples[p.id]; {
		case ok && result.err == nil || !v.reliable() || !p.applies(v):
			return result.violations
		case p.direct && !v.Config.AllowDirect:
			needs = "allow_direct, so that every replica answers reads"
		case v.api == nil:
			needs = "a user of the stream's account"
		case !ok:
			needs = "more checkups: each reads samples of other streams"
		case errors.Is(result.err, errDenied):
			needs = "the permission to get messages"
		case errors.Is(result.err, errPartlyRead):
			needs = fmt.Sprintf("more than the %d reads that a stream gets", samplesEach)
		default:
			needs = "an answer to requests for messages"
		}
		unread[needs] = append(unread[needs], s.label(v.stream))
		return v.samples[p.id].violations
	})(s)
	for needs, streams := range unread {
		if n := len(streams); n > 3 {
			streams = append(streams[:2], fmt.Sprintf("%d more streams", n-2))
		}
		s.skip(p.about+" of "+list(streams), needs)
	}
	return all
}
