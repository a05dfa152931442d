package seam

import (
	"sync"
	"sync/atomic"
)

// This file hooks into ipQueue, the queue through which the server's goroutines pass work to each other.
//
// An ipQueue can have a function that computes the size of an item. push calls that function with the queue locked,
// before it adds the item, and rejects the item if the total size would exceed the queue's limit. That gives us two
// kinds of hook:
//
//   - To observe or modify items, we wrap the size function: see onPush.
//   - To filter items, we set the limit to 1, and report a size of 2 for items to reject and 0 for all others: see
//     setFilter. A filter can keep a rejected item and enqueue it later with deliver.
//
// The methods belong to the layout of a queue type and take the queue as an argument, because ipQueue is private to the
// server. An expression such as l.items.of(queue) points to one of the queue's fields (fields.go).

// A filtered queue has the limit filterLimit, which an item of rejectedSize exceeds.
const (
	filterLimit  = 1
	rejectedSize = filterLimit + 1
)

// queueLayout has the field offsets of the server's ipQueue[T].
type queueLayout[T any] struct {
	lock        field[ipQueue[T], sync.Mutex]
	wake        field[ipQueue[T], chan struct{}]
	sizeFunc    field[ipQueue[T], func(item T) uint64]
	size, limit field[ipQueue[T], uint64] // total size of the items, and its limit or 0
	items       field[ipQueue[T], []T]
	popped      field[ipQueue[T], int]   // number of leading items that were already popped
	inProgress  field[ipQueue[T], int64] // number of popped items that the reader has not finished
}

// add appends items to a queue, bypassing its hooks and its limit. The caller must hold the queue's lock.
func (l queueLayout[T]) add(queue *ipQueue[T], items ...T) {
	*l.items.of(queue) = append(*l.items.of(queue), items...)
}

// deliver is like add, but takes the queue's lock itself and wakes the reader.
func (l queueLayout[T]) deliver(queue *ipQueue[T], items ...T) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	l.add(queue, items...)
	l.signal(queue)
}

// signal wakes the queue's reader.
func (l queueLayout[T]) signal(queue *ipQueue[T]) {
	select {
	case *l.wake.of(queue) <- struct{}{}:
	default:
	}
}

// unfinished returns the number of items that are queued, or that the reader may still be processing. The caller must
// hold the queue's lock.
func (l queueLayout[T]) unfinished(queue *ipQueue[T]) int {
	return len(*l.items.of(queue)) - *l.popped.of(queue) + int(atomic.LoadInt64(l.inProgress.of(queue)))
}

// onPush calls f with each item and its size, before the item is added and with the queue's lock held. Earlier hooks
// run first.
func (l queueLayout[T]) onPush(queue *ipQueue[T], f func(item T, size uint64)) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	previous := *l.sizeFunc.of(queue)
	*l.sizeFunc.of(queue) = func(item T) (size uint64) {
		if previous != nil {
			size = previous(item)
		}
		f(item, size)
		return size
	}
}

// setFilter makes a queue reject the items for which drop returns true, and removes any earlier hooks. drop runs with
// the queue's lock held. The queue must have no size limit of its own. Its reader must pop all items at once, because
// popping a single item calls the size function again.
func (l queueLayout[T]) setFilter(queue *ipQueue[T], drop func(item T) bool) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	*l.limit.of(queue) = filterLimit
	*l.sizeFunc.of(queue) = filterSizeFunc(nil, drop)
}

// addFilter is like setFilter, but still calls the queue's earlier hooks. It ignores the sizes that they return.
func (l queueLayout[T]) addFilter(queue *ipQueue[T], drop func(item T) bool) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	*l.limit.of(queue) = filterLimit
	*l.sizeFunc.of(queue) = filterSizeFunc(*l.sizeFunc.of(queue), drop)
}

// filterSizeFunc returns the size function that implements a filter. It first calls hook, unless that is nil.
func filterSizeFunc[T any](hook func(T) uint64, drop func(T) bool) func(T) uint64 {
	return func(item T) uint64 {
		if hook != nil {
			hook(item)
		}
		if drop(item) {
			return rejectedSize
		}
		return 0
	}
}
