package simulation

type eventKind uint8

const (
	eventWake eventKind = iota
	eventSyn
	eventOpen
	eventReset
	eventArrive
	eventRoom
)

type event struct {
	at         int64
	seq        uint64
	kind       eventKind
	id         int // of a machine for eventWake, of an endpoint otherwise
	generation int
}

func (e event) before(o event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// An eventQueue is a binary heap, with the next event first. container/heap would allocate each event twice.
type eventQueue []event

func (q *eventQueue) push(e event) {
	*q = append(*q, e)
	heap, i := *q, len(*q)-1
	for ; i > 0 && e.before(heap[(i-1)/2]); i = (i - 1) / 2 {
		heap[i] = heap[(i-1)/2]
	}
	heap[i] = e
}

func (q *eventQueue) pop() event {
	heap, n := *q, len(*q)-1
	next, last, i := heap[0], heap[n], 0
	for child := 1; child < n; i, child = child, 2*child+1 {
		if child+1 < n && heap[child+1].before(heap[child]) {
			child++
		}
		if last.before(heap[child]) {
			break
		}
		heap[i] = heap[child]
	}
	heap[i], *q = last, heap[:n]
	return next
}
