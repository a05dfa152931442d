package seam

import (
	"reflect"
	"sync"
	"unsafe"
)

// queueLayout describes an ipQueue of pointers.
type queueLayout struct {
	lock    offset[sync.Mutex]
	measure offset[func(item unsafe.Pointer) uint64]
	limit   offset[uint64] // for the sum of the measures; 0 for none
	waiting container
	item    structure
}

func findQueue(queue structure) queueLayout {
	embedded, options := queue.container("ipQueueOpts", reflect.Struct).field.Offset, queue.follow("ipQueueOpts")
	q := queueLayout{
		lock:    find[sync.Mutex](queue, "Mutex"),
		measure: offset[func(unsafe.Pointer) uint64](embedded + options.container("calc", reflect.Func).field.Offset),
		limit:   offset[uint64](embedded) + find[uint64](options, "msz"),
		waiting: queue.container("elts", reflect.Slice),
		item:    structure{errs: queue.errs},
	}
	if items := q.waiting.field.Type; items != nil {
		q.item.t = items.Elem().Elem()
	}
	return q
}

// onPush calls f before an item enters a queue, with the item's measure. The queue is locked then.
func (l queueLayout) onPush(queue unsafe.Pointer, f func(item unsafe.Pointer, measure uint64)) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	own := *l.measure.of(queue)
	*l.measure.of(queue) = func(item unsafe.Pointer) (measure uint64) {
		if own != nil {
			measure = own(item)
		}
		f(item, measure)
		return measure
	}
}

// sieve makes a queue refuse the items for which drop is true. The queue is locked then. It must have no limit, and
// its reader must take all items at once.
func (l queueLayout) sieve(queue unsafe.Pointer, drop func(item unsafe.Pointer) bool) {
	l.lock.of(queue).Lock()
	defer l.lock.of(queue).Unlock()
	*l.limit.of(queue) = 1
	*l.measure.of(queue) = func(item unsafe.Pointer) uint64 {
		if drop(item) {
			return 2
		}
		return 0
	}
}
