// Package effects has conditions for TestWhichCallsChangeState. The comment "hidden" marks those that it must find.
package effects

import (
	"os"
	"sync/atomic"
)

type queue struct {
	length int
	done   atomic.Bool
	cached *bool
}

func (q *queue) empty() bool   { return q.length == 0 }
func (q *queue) take() bool    { q.length--; return q.empty() }
func (q *queue) takeOne() bool { return q.take() }
func (q queue) peek() bool     { return q.take() }

//effect:cache
func (q *queue) wasEmpty() bool {
	if q.cached == nil {
		q.cached = new(q.empty())
	}
	return *q.cached
}

func discard(path string) error { return os.Remove(path) }

func conditions(q *queue, ok bool) []bool {
	return []bool{
		q.take(),
		ok && q.empty(),
		ok && q.peek(),
		ok && q.wasEmpty(),
		ok && q.done.Load(),
		ok && q.take(),            // hidden
		q.takeOne() || ok,         // hidden
		ok && !q.done.Swap(true),  // hidden
		ok && discard("x") == nil, // hidden
	}
}
