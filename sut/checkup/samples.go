package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// Limits on the load that one sampler causes in one snapshot.
const (
	maxSampledStreams = 200 // number of streams
	maxSampleTime     = time.Second
	maxSampleBytes    = 256 << 20
	samplesPerStream  = 8       // number of positions read in one stream
	blockSize         = 8 << 20 // a server loads up to this many bytes to read one message
)

var errPartlyRead = errors.New("the stream needs more reads than a sample has")

// sampler is a check that reads stored messages, which requires a user in the stream's account.
//
// Reading is expensive for the server, so the first snapshot samples only as many streams as the
// limits above allow. The second snapshot rereads only the streams that had a violation, and keeps
// the violations that recur.
type sampler struct {
	check
	applies        func(streamView) bool // selects the streams to read
	needsDirectGet bool                  // the stream must have allow_direct
	read           func(context.Context, streamView) ([]violation, error)
}

// sample is a sampler's result for one stream.
type sample struct {
	violations []violation
	err        error
}

func (p sampler) asCheck() check {
	c := p.check
	c.needs = accountAccess
	c.passes = true
	c.probe = p.readSamples
	c.judge = p.findings
	return c
}

// readSamples reads the samples and stores the results in the streams. It starts at a pseudo-random
// stream, so that repeated checkups eventually cover an account that is too large for one.
func (p sampler) readSamples(ctx context.Context, s *snapshot) {
	var toRead []streamView
	for i := range s.Streams {
		v, ok := s.streamView(&s.Streams[i])
		if !ok || v.api == nil || !v.hadLeader() || !p.applies(v) {
			continue
		}
		if p.needsDirectGet && !v.Config.AllowDirect {
			continue
		}
		if previous, ok := v.was.samples[p.id]; s.before == nil || len(previous.violations) > 0 {
			toRead = append(toRead, v)
		} else if ok {
			v.storeSample(p.id, previous)
		}
	}
	start := s.At.Nanosecond() / int(time.Microsecond) % max(len(toRead), 1)
	toRead = slices.Concat(toRead[start:], toRead[:start])[:min(len(toRead), maxSampledStreams)]
	var bytesSpent atomic.Uint64
	began := time.Now()
	inParallel(ctx, toRead, func(v *streamView) {
		bytes := min(v.State.Bytes, samplesPerStream*blockSize)
		if s.before == nil { // only the first snapshot has a budget; the second must confirm every violation
			if time.Since(began) > maxSampleTime {
				return
			}
			if spent := bytesSpent.Add(bytes); spent > maxSampleBytes {
				return
			}
		}
		found, err := p.read(ctx, *v)
		if s.before != nil {
			found = lasting(v.was.samples[p.id].violations, found)
		}
		v.storeSample(p.id, sample{found, err})
	})
}

func (st *stream) storeSample(checkID string, result sample) {
	if st.samples == nil {
		st.samples = map[string]sample{}
	}
	st.samples[checkID] = result
}

// findings turns the stored samples into findings, and records as skipped the streams that should
// have been sampled but were not.
func (p sampler) findings(s *snapshot) []Finding {
	unread := map[string][]string{} // stream labels, by what is needed to sample them
	findings := forEachStream(func(v streamView) []violation {
		var needs string
		switch result, ok := v.samples[p.id]; {
		case ok && result.err == nil || !v.hadLeader() || !p.applies(v):
			return result.violations
		case p.needsDirectGet && !v.Config.AllowDirect:
			needs = "allow_direct, so that every replica answers reads"
		case v.api == nil:
			needs = "a user of the stream's account"
		case !ok:
			needs = "more checkups: each reads samples of other streams"
		case errors.Is(result.err, errDenied):
			needs = "the permission to get messages"
		case errors.Is(result.err, errPartlyRead):
			needs = fmt.Sprintf("more than the %d reads that a stream gets", samplesPerStream)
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
	return findings
}
