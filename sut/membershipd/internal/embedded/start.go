package embedded

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// Start starts the server in the background. The returned channel is closed when the server has recovered its store.
func (s *Server) Start(ctx context.Context) (up <-chan struct{}) {
	done := make(chan struct{})
	go func() {
		stop := s.reportRecoveryProgress(ctx)
		s.NATS.Start()
		stop()
		close(done)
	}()
	return done
}

// reportRecoveryProgress puts the number of bytes read so far into the node's status, until stop is called. After a
// crash the server may read the whole store, and reports no progress itself.
func (s *Server) reportRecoveryProgress(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	before := bytesRead()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer s.cfg.RepairGuard.SetReason("")             // RepairGuard holds the reason why the node is not ready
		for before > 0 && await.Sleep(ctx, time.Second) { // 0 means that the platform has no counter
			s.cfg.RepairGuard.SetReason(fmt.Sprintf("starting: the embedded server recovers the store (%d MiB read)",
				(bytesRead()-before)>>20))
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// bytesRead returns the number of bytes that this process has read, or 0 if the platform does not report it.
func bytesRead() (n int64) {
	b, _ := os.ReadFile("/proc/self/io")
	_, _ = fmt.Sscanf(string(b), "rchar: %d", &n)
	return n
}
