package objects

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// An object is stored as chunks, followed by a record: a metadata message that names the chunks. A Bucket holds back
// the records and purge requests that clients send to an object store, and decides each: it refuses the request or
// passes it on to the stream. A record is passed on only if its chunks are intact (verify.go), and a purge of chunks
// only if no record names them (purge.go). Both checks read the store, and would miss a write that is queued or
// proposed but not yet applied. So requests are decided in rounds that first wait for such writes.
//
// This file has the goroutine that runs the rounds. The first request starts the goroutine. It ends when this
// replica does not lead, so followers and unused buckets cost nothing.

const (
	// tidyInterval is the time between two checks for applied purges and for idleness.
	tidyInterval = time.Second
	// idleTimeout is how long the digests of unfinished uploads outlive the last request.
	idleTimeout = time.Minute

	// minPollInterval and maxPollInterval are the range of await's backoff. A publish that the stream refuses does not
	// change the store, so waiting for storeChanged alone is not enough.
	minPollInterval, maxPollInterval = 100 * time.Microsecond, 50 * time.Millisecond

	// maxDigests limits the unfinished uploads whose digest is remembered. Each takes less than 1 KiB.
	maxDigests = 100_000
)

// requests holds the work that waits for the leader, in order of arrival.
type requests struct {
	records []*recordRequest
	purges  []*purgeRequest
	uploads map[string]bool // chunk subjects to hash ahead of their record
}

func (r *requests) empty() bool { return len(r.records)+len(r.purges)+len(r.uploads) == 0 }

// enqueue calls add to extend the queue, and makes sure that a goroutine serves the queue.
func (b *Bucket) enqueue(add func(queue *requests)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	add(&b.queue)
	b.requestAdded.Send()
	if !b.running {
		b.running = true
		go b.serve()
	}
}

// takeQueue appends the queued requests to work, and empties the queue.
func (b *Bucket) takeQueue(work *requests) {
	b.mu.Lock()
	defer b.mu.Unlock()
	work.records = append(work.records, b.queue.records...)
	work.purges = append(work.purges, b.queue.purges...)
	work.uploads = b.queue.uploads // reading ahead is optional, so earlier uploads need not be kept
	b.queue = requests{}
}

// serve decides requests until none are left. Requests that one term leaves undecided pass to the next term.
func (b *Bucket) serve() {
	var work requests
	for {
		if l := b.newLeader(); l.leads() {
			l.run(&work)
		} else {
			b.takeQueue(&work)
			b.abandon(&work)
		}
		if work.empty() && b.stopIfIdle() {
			return
		}
	}
}

// stopIfIdle marks the serving goroutine as stopped if the queue is empty, and reports whether it did.
func (b *Bucket) stopIfIdle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running = !b.queue.empty()
	return !b.running
}

// abandon disposes of the requests on a replica that does not lead. Purges get an error. Records get
// no response, as on plain nats-server: the new leader may have received the record too, and an error
// would contradict its ack.
func (b *Bucket) abandon(work *requests) {
	// unreserve returns a request's share of the bucket's limit on waiting bytes.
	for _, r := range work.records {
		b.unreserve(r.size)
	}
	for _, p := range work.purges {
		p.refuse(server.NewJSClusterNotAvailError())
		b.unreserve(p.size)
	}
	*work = requests{}
}

// A leader is a Bucket's state during one Raft term in which this replica leads. Only serve's goroutine uses it.
type leader struct {
	*Bucket

	term uint64

	// pendingPurges has the chunk subjects whose purge was passed on but may not be applied yet, each with the last
	// sequence that the purge can remove.
	pendingPurges map[string]uint64

	index   *index             // nil until the first round
	digests map[string]*digest // by chunk subject, for uploads whose record is not decided yet
	buffer  server.StoreMsg    // for reading chunks
}

func (b *Bucket) newLeader() *leader {
	return &leader{Bucket: b, term: b.replica.Term(), pendingPurges: map[string]uint64{}}
}

// leads reports whether this replica is still the stream leader in l's term.
func (l *leader) leads() bool {
	return !l.replica.Closed() && l.replica.Leads() && l.replica.Term() == l.term
}

// run decides requests in rounds until the term ends. It leaves undecided requests in work.
func (l *leader) run(work *requests) {
	tidy := time.NewTicker(tidyInterval)
	defer tidy.Stop()
	l.requestAdded.Send() // an earlier term may have consumed the signal
	for lastRound := time.Now(); l.leads(); {
		select {
		case <-l.requestAdded:
			l.takeQueue(work)
			l.decideRound(work)
			lastRound = time.Now()
			if !work.empty() {
				l.requestAdded.Send()
			}
		case <-tidy.C:
			l.forgetAppliedPurges()
			if time.Since(lastRound) > idleTimeout {
				l.digests = nil
			}
		}
	}
}

// decideRound decides one round of requests, and removes the decided requests from work. It waits until all
// earlier publishes are applied, so that a missing chunk is known to be lost. It then decides the
// records, waits until those are applied too, and decides the purges. In this order, each check sees
// all writes that were passed on before it.
func (l *leader) decideRound(work *requests) {
	if !l.awaitArrivals() || !l.awaitProposals() {
		return
	}
	// A new index expects to find all earlier records in the store, which is true only here.
	if l.index == nil || l.index.mostlyOutdated() {
		l.index = newIndex(l.Bucket)
	}
	if l.digests == nil || len(l.digests) > maxDigests {
		l.digests = map[string]*digest{}
	}
	for chunkSubject := range work.uploads {
		_, _ = l.hashChunks(chunkSubject) // verifying the record reports any error later
	}
	work.uploads = nil

	work.records = l.decideRecords(work.records)

	if len(work.purges) > 0 && l.awaitProposals() {
		work.purges = l.decidePurges(work.purges)
	}
}

// awaitArrivals waits until the stream has proposed, stored or refused every publish that has arrived so far.
func (l *leader) awaitArrivals() bool {
	arrivedBefore := l.arrivalCount.Load()
	return l.await(func() bool {
		// The stream works in order of arrival. So the earlier publishes are done once no more are unfinished than have
		// arrived since. Read arrivalCount first: a publish between the two reads can then only delay the result.
		arrivedSince := l.arrivalCount.Load() - arrivedBefore
		return int64(l.replica.PendingArrivals()) <= arrivedSince
	})
}

// awaitProposals waits until the stream has applied every publish that it has proposed so far.
func (l *leader) awaitProposals() bool { return l.await(l.replica.ProposalBarrier()) }

// await waits until done returns true. It returns false if the term ends first.
func (l *leader) await(done func() bool) bool {
	for pause := minPollInterval; l.leads(); {
		if done() {
			return l.leads() // the end of a term discards the proposals, which can make done true
		}
		select {
		case <-l.storeChanged:
			pause = minPollInterval
		case <-time.After(pause):
			pause = min(2*pause, maxPollInterval)
		}
	}
	return false
}
