package supervisor_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
)

func TestFirstErrorIsTheCause(t *testing.T) {
	t.Parallel()
	s := supervisor.New(slog.New(slog.DiscardHandler))
	s.Fail(nil)
	tasks, _ := s.NewGroup(t.Context())
	tasks.GoOrFail("reader", func(context.Context) error { return io.EOF })
	tasks.StopAndWait()
	s.Fail(io.ErrClosedPipe)
	if err := s.PollFailure(); !errors.Is(err, io.EOF) {
		t.Errorf("the cause is %v", err)
	}
	released := false
	s.AfterTasksEnd(func() { released = true })
	if !released {
		t.Error("Finally waits although all tasks have ended")
	}
}

func TestHangingTasksAreNamedAndAwaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := supervisor.New(slog.New(slog.NewTextHandler(&log, nil)))
		disk := make(chan struct{})
		tasks, _ := s.NewGroup(t.Context())
		tasks.Go("journal", func(context.Context) { <-disk })
		tasks.Go("census", func(ctx context.Context) { <-ctx.Done() })
		tasks.WaitGroup("watchers").Go(func() { <-disk })
		tasks.StopWithTimeout()
		if s.StoppedCleanly() || !strings.Contains(log.String(), `tasks="journal, watchers"`) {
			t.Errorf("clean: %t; the log has %q", s.StoppedCleanly(), &log)
		}
		released := make(chan struct{}, 1)
		s.AfterTasksEnd(func() { released <- struct{}{} })
		synctest.Wait()
		if len(released) > 0 {
			t.Error("Finally does not wait for the tasks")
		}
		close(disk)
		<-released
	})
}
