package groupcommit_test

import (
	"context"
	"errors"
	"testing"
	"time"
)

// The server holds the stream's isolation from the first write of an atomic batch until its sync.
func TestInfoWaitsForTheSyncOfABatch(t *testing.T) {
	t.Parallel()
	const noAnswerFor = 300 * time.Millisecond
	n := newNode(t, config{AllowAtomicPublish: true})
	ctx, cancel := context.WithTimeout(t.Context(), noAnswerFor)
	defer cancel()
	n.replica.IsolationLock().Lock()
	_, err := n.stream.Info(ctx)
	n.replica.IsolationLock().Unlock()
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("during a batch, the info ends with %v", err)
	}
	_, err = n.stream.Info(t.Context())
	n.must(err)
}
