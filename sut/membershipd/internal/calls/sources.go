package calls

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/await"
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
func (s *stream) startSources() error {
	if len(s.replica.Config().Sources) == 0 {
		return nil
	}
	delay, err := s.replica.SourceDelay()
	if err != nil {
		return err
	}
	go func() { // the server sets its timer after this call
		ctx, cancel := context.WithTimeout(context.Background(), sourcesWait)
		defer cancel()
		await.Until(ctx, sourcesPoll, delay.End)
	}()
	return nil
}
