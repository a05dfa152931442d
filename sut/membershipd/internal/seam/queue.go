package seam

import (
	"sync"
	"sync/atomic"
)

// queueLayout has the fields of an ipQueue.
type queueLayout[T any] struct {
	lock        field[ipQueue[T], sync.Mutex]
	wake        field[ipQueue[T], chan struct{}]
	measure     field[ipQueue[T], func(item T) uint64]
	size, limit field[ipQueue[T], uint64] // the sum of the measures, and its limit or 0
	items       field[ipQueue[T], []T]
	taken       field[ipQueue[T], int] // so many of the items
	inProgress  field[ipQueue[T], int64]
}

// add puts items into a locked queue, without measuring them.
func (l queueLayout[T]) add(queue *ipQueue[T], items ...T) {
	*l.items.of(queue) = append(*l.items.of(queue), items...)
}

// deliver puts items into a queue, past its hooks and its limit, and wakes its reader. It takes the queue's lock.
func (l queueLayout[T]) deliver(queue *ipQueue[T], items ...T) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	l.add(queue, items...)
	l.signal(queue)
}

// signal wakes the reader of a queue.
func (l queueLayout[T]) signal(queue *ipQueue[T]) {
	select {
	case *l.wake.of(queue) <- struct{}{}:
	default:
	}
}

// unfinished counts the items of a locked queue, and those that its reader may still be working on.
func (l queueLayout[T]) unfinished(queue *ipQueue[T]) int {
	return len(*l.items.of(queue)) - *l.taken.of(queue) + int(atomic.LoadInt64(l.inProgress.of(queue)))
}

// onPush calls f before an item enters a queue, with the item's measure. The queue is locked then.
func (l queueLayout[T]) onPush(queue *ipQueue[T], f func(item T, measure uint64)) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	own := *l.measure.of(queue)
	*l.measure.of(queue) = func(item T) (measure uint64) {
		if own != nil {
			measure = own(item)
		}
		f(item, measure)
		return measure
	}
}

// sieve makes a queue refuse the items for which drop is true. The queue is locked then. It must have no limit, and
// its reader must take all items at once.
func (l queueLayout[T]) sieve(queue *ipQueue[T], drop func(item T) bool) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	*l.limit.of(queue), *l.measure.of(queue) = 1, dropping(nil, drop)
}

// addSieve is like sieve, but keeps the queue's earlier hooks.
func (l queueLayout[T]) addSieve(queue *ipQueue[T], drop func(item T) bool) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	*l.limit.of(queue), *l.measure.of(queue) = 1, dropping(*l.measure.of(queue), drop)
}

// dropping returns the measure of a sieve. hook may be nil.
func dropping[T any](hook func(T) uint64, drop func(T) bool) func(T) uint64 {
	return func(item T) uint64 {
		if hook != nil {
			hook(item)
		}
		if drop(item) {
			return 2
		}
		return 0
	}
}
