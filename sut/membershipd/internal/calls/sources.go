package calls

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file makes a stream resume each of its sources at the right message, so that it neither copies
// messages twice (workaround SourceDuplicates) nor skips any (workaround SourceSkip).
//
// A stream copies from each source through a consumer that its leader creates on the origin, the stream that the source
// names. s.replica is the server's stream.

const (
	sourceTimerPoll = 5 * time.Millisecond
	maxSourceDelay  = 600 * time.Millisecond // the longest delay that the server uses
)

// startSources makes a new leader set up its sources at once, instead of after the server's usual delay.
//
// When the delay ends, the server reads from the store how far it has copied each source. But a
// configuration update, or a health check left over from this node's earlier term, can start a source
// during the delay. The server would then rewind that source to before the messages that are proposed
// but not yet stored, and copy them again. Such an early start takes at least 100 ms, so ending the
// delay at once gets ahead of it.
func (s *stream) startSources() {
	if len(s.replica.Config().Sources) == 0 {
		return
	}
	delay := s.replica.SourceDelay()
	go func() { // the server starts its timer only after this hook returns
		ctx, cancel := context.WithTimeout(context.Background(), maxSourceDelay)
		defer cancel()
		// delay.FireNow returns false until the timer exists.
		s.workarounds.CountIf(await.Until(ctx, sourceTimerPoll, delay.FireNow), workaround.SourceDuplicates)
	}()
}

// resumeSources applies resumeSource to every consumer that the stream requests from one of its sources.
func (s *stream) resumeSources() {
	if !s.workarounds.On(workaround.SourceSkip) {
		return
	}
	s.replica.AmendSourceRequests(func(c *server.ConsumerConfig, from *server.StreamSource, copied uint64) bool {
		changed := resumeSource(c, from, copied)
		s.workarounds.CountIf(changed, workaround.SourceSkip)
		return changed
	})
}

// resumeSource corrects the start position of a source's consumer, and reports whether it rewrote it.
// The consumer starts right after copied, the last origin sequence that the stream has, or, if copied
// is 0, where the source's configuration says.
//
// The server can start too late in two ways. If the stream has nothing from this source yet, the
// server starts at the time of the stream's last message, which may come from another source. And a
// retry left over from an earlier term starts after messages that were proposed but never committed.
func resumeSource(c *server.ConsumerConfig, source *server.StreamSource, copied uint64) bool {
	if c.OptStartTime == nil && c.OptStartSeq <= copied+1 { // such a start skips nothing
		return false
	}
	c.DeliverPolicy, c.OptStartSeq, c.OptStartTime = server.DeliverAll, 0, nil
	switch {
	case copied > 0:
		c.DeliverPolicy, c.OptStartSeq = server.DeliverByStartSequence, copied+1
	case source.OptStartSeq > 0:
		c.DeliverPolicy, c.OptStartSeq = server.DeliverByStartSequence, source.OptStartSeq
	case source.OptStartTime != nil:
		c.DeliverPolicy, c.OptStartTime = server.DeliverByStartTime, source.OptStartTime
	}
	return true
}
