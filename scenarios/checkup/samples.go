package checkup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/reports/text"
)

// This file runs the checks that read stored messages (see messages.go) within a budget. A checkup takes up to three
// snapshots of the cluster, two seconds apart, so that a transient problem is not reported.

// Limits on the load that one sampler causes in one snapshot.
const (
	maxSampledStreams = 200 // number of streams
	maxSampleTime     = time.Second
	maxSampleBytes    = 256 << 20
	samplesPerStream  = 8       // number of positions read in one stream
	blockSize         = 8 << 20 // a server loads up to this many bytes to read one message
)

var (
	errPartlyRead = errors.New("the stream needs more reads than one sample allows")
	errUnreadable = errors.New("the stream had no leader, or its account could not be reached")
)

// sampler is a check that reads stored messages, which requires a user in the stream's account.
//
// Reading is expensive for the server, so the first snapshot samples only as many streams as the
// limits above allow. The second snapshot rereads only the streams that had a violation, and keeps
// the violations that recur. A violation is dropped only if the stream could be reread. Otherwise it
// stays unconfirmed, which makes the report incomplete. A third snapshot keeps these results.
type sampler struct {
	check
	about          string                // what the samples show, for the list of what was not checked
	applies        func(streamView) bool // selects the streams to read
	needsDirectGet bool                  // the stream must have allow_direct
	// read returns the violations that it has found, even if a later request fails.
	read func(context.Context, streamView) ([]violation, error)
}

// sample is a sampler's result for one stream.
type sample struct {
	violations  []violation
	err         error
	reread      bool        // this is the result of the second snapshot
	unconfirmed []violation // the first snapshot's violations, if err kept the second from confirming any
}

// afterReread returns the sample that results if rereading the stream returns found and err.
func (first sample) afterReread(found []violation, err error) sample {
	second := sample{violations: recurringViolations(first.violations, found), err: err, reread: true}
	if len(second.violations) == 0 && err != nil && !errors.Is(err, errPartlyRead) {
		second.unconfirmed = first.violations
	}
	return second
}

// asCheck returns the sampler's entry in the table of checks. Its probe fetches the data, and its judge function turns
// the data into findings.
func (sm sampler) asCheck() check {
	c := sm.check
	c.needs = accountAccess
	c.mayBeTransient = true
	c.probe = sm.readSamples
	c.judge = sm.findings
	return c
}

// readSamples reads the samples and stores the results in the streams.
func (sm sampler) readSamples(ctx context.Context, s *snapshot) {
	isFirstSnapshot := s.before == nil
	toRead := limitStreams(sm.selectStreams(s), s.At)
	var bytesSpent atomic.Uint64
	began := time.Now()
	inParallel(ctx, toRead, func(v *streamView) {
		if !isFirstSnapshot { // no budget applies, because every violation must be confirmed
			found, err := sm.read(ctx, *v)
			v.storeSample(sm.id, v.was.samples[sm.id].afterReread(found, err))
			return
		}
		// The most that the server may have to load: one block for each position.
		bytes := min(v.State.Bytes, samplesPerStream*blockSize)
		if time.Since(began) > maxSampleTime || bytesSpent.Add(bytes) > maxSampleBytes {
			return
		}
		found, err := sm.read(ctx, *v)
		v.storeSample(sm.id, sample{violations: found, err: err})
	})
}

// selectStreams returns the streams to read in this snapshot. For the other streams, it carries the previous
// snapshot's sample over, if there is one.
func (sm sampler) selectStreams(s *snapshot) (toRead []streamView) {
	isFirstSnapshot := s.before == nil
	for i := range s.Streams {
		v, ok := s.streamView(&s.Streams[i])
		if !ok {
			continue
		}
		previous, sampled := v.was.samples[sm.id] // v.was is the stream in the previous snapshot
		awaitsConfirmation := len(previous.violations) > 0 && !previous.reread
		if !isFirstSnapshot && !awaitsConfirmation {
			if sampled {
				v.storeSample(sm.id, previous)
			}
			continue
		}
		reachable := v.api != nil && v.hadLeaderInBoth() // v.api is nil without a user in the stream's account
		switch {
		case !reachable && !isFirstSnapshot: // the violations can be neither confirmed nor dropped
			v.storeSample(sm.id, previous.afterReread(nil, errUnreadable))
		case reachable && sm.applies(v) && (v.Config.AllowDirect || !sm.needsDirectGet):
			toRead = append(toRead, v)
		}
	}
	return toRead
}

// limitStreams returns at most maxSampledStreams of the streams. It derives a pseudo-random first stream from seed,
// so that repeated checkups eventually cover an account that is too large for one.
func limitStreams(streams []streamView, seed time.Time) []streamView {
	start := seed.Nanosecond() / int(time.Microsecond) % max(len(streams), 1)
	rotated := slices.Concat(streams[start:], streams[:start])
	return rotated[:min(len(rotated), maxSampledStreams)]
}

func (st *stream) storeSample(checkID string, result sample) {
	if st.samples == nil {
		st.samples = map[string]sample{}
	}
	st.samples[checkID] = result
}

// findings turns the stored samples into findings, and records as skipped the streams that should have been sampled but
// were not. It records unconfirmed violations as missing, which, unlike skipping, makes the report incomplete.
func (sm sampler) findings(s *snapshot) []Finding {
	unread := map[string][]string{} // stream labels, by what is needed to sample them
	findings := forEachStream(func(v streamView) []violation {
		var needs string
		switch result, ok := v.samples[sm.id]; {
		case len(result.unconfirmed) > 0:
			s.recordMissing(fmt.Sprintf("a second sample of %s, to confirm %s (%s)", s.label(v.stream), sm.id,
				result.unconfirmed[0].evidence), result.err.Error())
			return nil
		// The stream was sampled completely, or it was not meant to be sampled.
		case ok && result.err == nil || !v.hadLeaderInBoth() || !sm.applies(v):
			return result.violations
		case sm.needsDirectGet && !v.Config.AllowDirect:
			needs = "allow_direct on the stream, so that every replica serves reads"
		case v.api == nil:
			needs = "a user in the stream's account"
		case !ok:
			needs = "more runs of the check, because each run samples only some of the streams"
		case errors.Is(result.err, errDenied):
			needs = "permission to get messages from the stream"
		case errors.Is(result.err, errPartlyRead):
			needs = fmt.Sprintf("more than the limit of %d reads per stream", samplesPerStream)
		default:
			needs = "a response to the requests for messages"
		}
		unread[needs] = append(unread[needs], s.label(v.stream))
		return v.samples[sm.id].violations
	})(s)
	for needs, streams := range unread {
		if n := len(streams); n > 3 {
			streams = append(streams[:2], text.Sprintf("%d more {stream|streams}", n-2))
		}
		s.recordSkipped(sm.about+" of "+list(streams), needs)
	}
	return findings
}
