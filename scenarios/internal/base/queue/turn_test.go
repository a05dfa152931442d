package queue_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/sut/base/await"
)

// goesOn starts f. The returned function reports whether f returns within a second of virtual time.
func goesOn(f func()) func() bool {
	done := make(chan struct{})
	go func() {
		f()
		close(done)
	}()
	synctest.Wait()
	return func() bool {
		select {
		case <-done:
			return true
		case <-time.After(time.Second):
			return false
		}
	}
}

func create(t *testing.T, dir string, timed bool) context.Context {
	ctx, end := queue.TakeFirstTurn(t.Context(), dir, "a cluster", timed, func(string) {})
	t.Cleanup(end)
	return ctx
}

func TestNoClusterStartsBesideATimedOne(t *testing.T) {
	t.Setenv(queue.EnvVar, "")
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var first, second, timed context.Context
		if !goesOn(func() { first, second = create(t, dir, false), create(t, dir, false) })() {
			t.Fatal("two clusters cannot start at once")
		}
		timedBegins := goesOn(func() { timed = create(t, dir, true) })
		queue.EndTurn(first)
		firstRestarts := goesOn(func() { queue.TakeTurn(first) })
		if timedBegins() || firstRestarts() {
			t.Fatal("the timed cluster did not wait for a start, or a later start has passed it")
		}
		queue.EndTurn(second)
		if !timedBegins() {
			t.Fatal("the timed cluster waits for idle ones")
		}
		queue.EndTurn(timed) // its first start is over
		if firstRestarts() {
			t.Fatal("a node starts during the timed faults")
		}
		queue.TakeLastTurn(timed)
		if !firstRestarts() {
			t.Fatal("a start still waits after the timed faults")
		}
	})
}

func TestAClusterThatHangsHoldsUpNoOther(t *testing.T) {
	t.Setenv(queue.EnvVar, "")
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		create(t, dir, true)
		await.Sleep(t.Context(), 2*time.Minute)
		if !goesOn(func() { create(t, dir, false) })() {
			t.Fatal("a start waits for a turn that began two minutes ago")
		}
	})
}
