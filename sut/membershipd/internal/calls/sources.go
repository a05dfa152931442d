package calls

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	sourcesPoll = 5 * time.Millisecond
	sourcesWait = 600 * time.Millisecond // the server's own delay, at most
)

// startSources ends the delay after which a new leader reads from its store how far it has copied each source.
//
// An edit, or the health check of this node's earlier term, can start a source during that delay. The server would
// then set it back behind the messages that are proposed but not stored, and copy them again. Such a start itself
// takes 100 ms at least.
func (s *stream) startSources() {
	if len(s.replica.Config().Sources) == 0 {
		return
	}
	delay := s.replica.SourceDelay()
	go func() { // the server sets its timer after this call
		ctx, cancel := context.WithTimeout(context.Background(), sourcesWait)
		defer cancel()
		s.set.CountIf(await.Until(ctx, sourcesPoll, delay.End), workaround.SourceTwice)
	}()
}

// resumeSources corrects each request with which the stream starts to copy a source.
func (s *stream) resumeSources() {
	if !s.set.On(workaround.SourceSkip) {
		return
	}
	s.replica.AmendSourceRequests(func(c *server.ConsumerConfig, from *server.StreamSource, copied uint64) bool {
		changed := resumeSource(c, from, copied)
		s.set.CountIf(changed, workaround.SourceSkip)
		return changed
	})
}

// resumeSource makes the consumer of a source begin right behind what the stream has copied, or else where the
// source's settings say. It reports whether it has changed the consumer.
//
// If a stream has nothing of a source yet, the server begins at the time of its last message, which may be of another
// source. A retry can also outlast its term, and then begins behind messages that were proposed but never committed.
func resumeSource(c *server.ConsumerConfig, source *server.StreamSource, copied uint64) bool {
	if c.OptStartTime == nil && c.OptStartSeq <= copied+1 {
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
