package embedded

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// Start starts the server, which recovers the store. The channel is closed when it has done so.
func (s *Server) Start(ctx context.Context) (up <-chan struct{}) {
	done := make(chan struct{})
	go func() {
		stop := s.showRecovery(ctx)
		s.NATS.Start()
		stop()
		close(done)
	}()
	return done
}

// showRecovery shows how much the starting server has read, until stop is called. After a crash it may
// read the whole store, and does not tell how far it is.
func (s *Server) showRecovery(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	before, done := bytesRead(), make(chan struct{})
	go func() {
		defer close(done)
		defer s.cfg.Guard.SetReason("")
		for before > 0 && await.Sleep(ctx, time.Second) {
			s.cfg.Guard.SetReason(fmt.Sprintf("starting: the embedded server recovers the store (%d MiB read)",
				(bytesRead()-before)>>20))
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// bytesRead is how much this process has read, or 0 where the system does not tell.
func bytesRead() (n int64) {
	b, _ := os.ReadFile("/proc/self/io")
	_, _ = fmt.Sscanf(string(b), "rchar: %d", &n)
	return n
}
