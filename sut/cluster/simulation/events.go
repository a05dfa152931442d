package simulation

// This file defines the event queue that drives the simulation. Virtual time jumps from one event to the next. An
// event either resumes a simulated machine, or acts on an endpoint, one end of a simulated TCP connection.

type eventKind uint8

const (
	eventWake      eventKind = iota // resume a machine's program
	eventSyn                        // a connection request arrives
	eventOpen                       // the dialling side learns that its connection is open
	eventReset                      // a connection reset arrives
	eventArrive                     // a TCP segment arrives
	eventSendReady                  // wake a sender, because its connection has room for more data
)

// An event is something that is scheduled to happen at a virtual time.
type event struct {
	at         int64  // nanoseconds since Epoch
	seq        uint64 // order of scheduling; breaks ties, so that runs are deterministic
	kind       eventKind
	id         int // a machine's index for eventWake, and an endpoint's otherwise
	generation int // for eventWake: Machine.generation when the event was scheduled
}

func (e event) before(o event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// An eventQueue is a binary min-heap of events. It does not use container/heap, which would allocate twice per
// event.
type eventQueue []event

func (q *eventQueue) push(e event) {
	*q = append(*q, e)
	heap := *q
	// Move later parents down until the hole is where e belongs.
	hole := len(heap) - 1
	for hole > 0 {
		parent := (hole - 1) / 2
		if !e.before(heap[parent]) {
			break
		}
		heap[hole] = heap[parent]
		hole = parent
	}
	heap[hole] = e
}

// pop removes and returns the earliest event. The queue must not be empty.
func (q *eventQueue) pop() event {
	heap := *q
	n := len(heap) - 1
	next, last := heap[0], heap[n]
	// Move earlier children up until the hole is where last belongs.
	hole := 0
	for child := 1; child < n; child = 2*hole + 1 {
		if child+1 < n && heap[child+1].before(heap[child]) {
			child++
		}
		if last.before(heap[child]) {
			break
		}
		heap[hole] = heap[child]
		hole = child
	}
	heap[hole] = last
	*q = heap[:n]
	return next
}
