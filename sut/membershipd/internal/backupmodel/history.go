package backupmodel

import (
	"math"
	"slices"
	"sync"
	"time"
)

// This file is the model: a record of the clients' requests to one stream, and of the answers.
//
// The model sees every kind of stream as a set of items, each of which has a value or is absent. An item is a key,
// an object, or a message. A message is an item that is written only once.

// An instant is a reading of the test's monotonic clock.
type instant time.Duration

// never is the end of a request without an answer, which may take effect at any later time.
const never = instant(math.MaxInt64)

var epoch = time.Now()

func now() instant { return instant(time.Since(epoch)) }

// An outcome is what a client was told about its request.
type outcome int

const (
	unknown   outcome = iota // no answer: the request may or may not take effect
	confirmed                // the request took effect between its start and its end
	refused                  // the request has no effect
)

// An action is a type of request.
type action int

const (
	write action = iota // a publish, which includes the marker that deletes a key or an object
	erase               // a message deletion or a purge
	ack                 // an ack in a work queue, which removes the message
)

// absent is the value of an item that does not exist.
const absent = ""

// A request sets its target to a value.
type request struct {
	action action
	target string // the name of an item, or an alias
	value  string
	// aliases are other targets that include the written item, such as its subject and its sequence. They let the
	// history record a purge or a deletion without knowing which messages it removes.
	aliases    []string
	start, end instant
	outcome    outcome
	err        error // explains a refusal in a violation
}

// A history is a list of requests to one stream, in any order.
type history []request

// unsure returns a copy of h in which the confirmed requests that match may or may not have taken effect.
func (h history) unsure(matches func(request) bool) history {
	h = slices.Clone(h)
	for i, r := range h {
		if r.outcome == confirmed && matches(r) {
			h[i].outcome, h[i].end = unknown, never
		}
	}
	return h
}

// A changeover brackets the moment at which a restored stream took the place of the old stream. Clients cannot tell
// which of the two answered a request in between.
type changeover struct {
	lastOld       instant // the old stream still existed
	firstRestored instant // the restored stream already existed
}

// restoredFrom returns the history of a restored stream: the writes in the backup, in their order, followed by the
// requests in h that the restored stream may have received. savedBy is the end of the backup command.
func (h history) restoredFrom(backup history, savedBy instant, c changeover) history {
	var restored history
	for i, r := range backup {
		r.outcome = confirmed
		r.start = instant(i - len(backup)) // before the clock started
		r.end = r.start
		restored = append(restored, r)
	}
	// A work queue removes a message some time after its ack. So the backup may have both, and the restored queue then
	// removes the message.
	mayBeSaved := func(r request) bool { return r.action == ack && r.start < savedBy }
	since := slices.DeleteFunc(slices.Clone(h), func(r request) bool { return r.end < c.lastOld && !mayBeSaved(r) })
	return append(restored, since.unsure(func(r request) bool { return r.start < c.firstRestored })...)
}

// revision returns the name of the item that stands for one value in a key's history.
func revision(r request) string { return r.target + ", revision " + r.value }

// withRevisions adds an item for each value that was written to a bucket that keeps depth values per key. That
// item may be evicted as soon as depth other writes to the key can have followed it.
func (h history) withRevisions(depth int) history {
	writesByKey := map[string]history{}
	for _, r := range h {
		if r.action == write && r.outcome != refused {
			writesByKey[r.target] = append(writesByKey[r.target], r)
		}
	}
	h = slices.Clone(h)
	for _, writes := range writesByKey {
		for i, w := range writes {
			if w.value == absent {
				continue
			}
			var laterStarts []instant
			for j, other := range writes {
				if j != i && other.end >= w.start {
					laterStarts = append(laterStarts, other.start)
				}
			}
			w.target = revision(w)
			h = append(h, w)
			if slices.Sort(laterStarts); len(laterStarts) >= depth {
				h = append(h, request{action: erase, target: w.target, start: laterStarts[depth-1], end: never})
			}
		}
	}
	return h
}

// A recorder collects the history of a stream from concurrent clients.
type recorder struct {
	mu       sync.Mutex
	requests history
}

// add records a request that has just ended with the outcome o.
func (rec *recorder) add(r request, o outcome) {
	r.outcome, r.end = o, now()
	if o == unknown {
		r.end = never
	}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.requests = append(rec.requests, r)
}

func (rec *recorder) history() history {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	return slices.Clip(rec.requests)
}
