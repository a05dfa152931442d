package queue_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/scenarios/internal/queue"
	"github.com/unibus/unibus/sut/await"
)

// asker is a cluster that has asked for a turn.
type asker struct {
	ctx context.Context
	got chan struct{}
}

func ask(t *testing.T, dir string, turn queue.Turn) asker {
	a := asker{queue.WithTurns(t.Context(), dir, "a cluster"), make(chan struct{})}
	go func() {
		queue.TakeTurn(a.ctx, turn)
		close(a.got)
	}()
	t.Cleanup(a.end)
	synctest.Wait()
	return a
}

func (a asker) end() {
	<-a.got
	queue.EndTurn(a.ctx)
}

func (a asker) hasTurn() bool {
	select {
	case <-a.got:
		return true
	case <-time.After(time.Second):
		return false
	}
}

func TestATimedFaultHasTheMachineToItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first, second := ask(t, dir, queue.Busy), ask(t, dir, queue.Busy)
		timed, later := ask(t, dir, queue.Timed), ask(t, dir, queue.Busy)
		if !first.hasTurn() || !second.hasTurn() {
			t.Fatal("two clusters cannot start at once")
		}
		first.end()
		if timed.hasTurn() || later.hasTurn() {
			t.Fatal("the fault did not wait for a start, or a later start has passed it")
		}
		second.end()
		if !timed.hasTurn() || later.hasTurn() {
			t.Fatal("the fault does not have the machine to itself")
		}
		timed.end()
		if !later.hasTurn() {
			t.Fatal("a start still waits after the fault")
		}
	})
}

func TestAClusterThatHangsHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ask(t, dir, queue.Timed)
		await.Sleep(t.Context(), time.Minute)
		if !ask(t, dir, queue.Busy).hasTurn() {
			t.Fatal("a start waits for a turn that began a minute ago")
		}
	})
}
