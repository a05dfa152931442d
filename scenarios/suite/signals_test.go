package suite_test

import (
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// When a whole job is stopped, this process gets the job's signal and also the interrupt that the chaos command
// passes on. At the second signal Ginkgo abandons the running spec. The scenario must still seal its evidence,
// which may show a crash, and remove its cluster.

// playing counts the scenarios that have not returned, including those that Ginkgo has abandoned.
var playing sync.WaitGroup

// awaitScenarios waits for abandoned scenarios, at most for the grace period.
func awaitScenarios() {
	done := make(chan struct{})
	go func() {
		playing.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(gracePeriod):
	}
}

// discardHangups leaves SIGHUP to the chaos command, which starts the suite with that signal ignored. Unlike
// an ignored signal, a handler is not inherited by the programs that scenarios start.
func discardHangups() { signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) }
