package calls

import (
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	// By default the server has 50 open batches for a stream, and drops one after ten idle seconds.
	maxOpenBatches = 1000
	batchIdle      = time.Minute
	maxBatchID     = 64 // bytes; the server refuses longer ones
)

// batches follows the atomic batches of a stream. It refuses a commit that a subject has no room for, or that a
// storage limit would cut short (batchroom.go).
type batches struct {
	guard   *Guard
	stream  *stream
	limited bool // the guard knows the storage limits of its account

	active  bool // the stream allows batches
	flooded bool // a batch was forgotten that the server may still have
	open    map[string]*batch
	queued  []growth // of each message in the stream's queue, the latest last
	bytes   int64    // the sum of queued
}

// A growth is what a message may add to the stream.
type growth struct {
	bytes    int64
	subjects tally // nil unless the server miscounts them
}

// A tally counts messages by the subject that the stream gives them.
type tally map[string]uint64

type batch struct {
	growth

	counted tally // subjects, up to the last message of each that is no roll-up
	touched time.Time
}

func (g *Guard) followBatches(account string, s *stream) {
	limited := account == streams.AccountBus && g.set.On(workaround.BatchAtLimit)
	if s.opened.Load() && (limited || g.set.On(workaround.BatchEvicts)) {
		b := &batches{guard: g, stream: s, limited: limited, active: true, open: map[string]*batch{}}
		s.replica.OnArrivals(b.arrive)
	}
}

func (b *batches) arrive(m seam.Arrival) {
	id := seam.Header(m.Header, server.JSBatchId)
	if !b.active && id == "" {
		return
	}
	config := b.stream.replica.Config()
	if b.active = config.AllowAtomicPublish; !b.active {
		b.dequeue(0)
		return
	}
	b.dequeue(m.Ahead)
	adds := growth{bytes: m.Size + recordOverhead}
	if b.miscounts(&config) {
		adds.subjects = tally{storedSubject(config.SubjectTransform, m.Subject): 1}
	}
	if id != "" {
		b.stage(id, m, adds)
		adds = b.commit(id, m, &config)
	}
	b.queued, b.bytes = append(b.queued, adds), b.bytes+adds.bytes
}

// dequeue forgets all but the latest messages.
func (b *batches) dequeue(left int) {
	for ; len(b.queued) > left; b.queued = b.queued[1:] {
		b.bytes -= b.queued[0].bytes
	}
}

// miscounts reports settings with which the server counts a batch's messages for the wrong subject. It then accepts
// too many for a subject, and these evict stored ones.
func (b *batches) miscounts(c *server.StreamConfig) bool {
	limitsSubjects := c.DiscardNewPer && c.MaxMsgsPer > 0
	limitsStream := c.MaxMsgs > 0 || c.MaxBytes > 0
	return limitsSubjects && limitsStream && b.guard.set.On(workaround.BatchEvicts)
}

func (b *batches) stage(id string, m seam.Arrival, adds growth) {
	if seam.Header(m.Header, server.JSBatchSeq) == "1" {
		b.begin(id)
	}
	staged := b.open[id]
	if staged == nil || seam.Header(m.Header, server.JSBatchCommit) == "eob" { // that one is not stored
		return
	}
	staged.bytes, staged.touched = staged.bytes+adds.bytes, time.Now()
	for subject := range adds.subjects {
		staged.subjects[subject]++
		if seam.Header(m.Header, server.JSMsgRollup) == "" {
			staged.counted[subject] = staged.subjects[subject]
		}
	}
}

// begin makes room by forgetting the idlest batch. Its commit is then refused.
func (b *batches) begin(id string) {
	if len(id) > maxBatchID {
		return
	}
	maps.DeleteFunc(b.open, func(_ string, x *batch) bool { return time.Since(x.touched) > batchIdle })
	if len(b.open) >= maxOpenBatches {
		b.flooded = true
		delete(b.open, slices.MinFunc(slices.Collect(maps.Keys(b.open)), func(x, y string) int {
			return b.open[x].touched.Compare(b.open[y].touched)
		}))
	}
	b.open[id] = &batch{growth{subjects: tally{}}, tally{}, time.Now()}
}

// commit returns what a message of a batch adds to the stream: nothing, unless it is a commit that is accepted.
func (b *batches) commit(id string, m seam.Arrival, config *server.StreamConfig) growth {
	if seam.Header(m.Header, server.JSBatchCommit) == "" {
		return growth{}
	}
	staged := b.open[id]
	delete(b.open, id)
	switch {
	case staged == nil && (b.flooded || b.miscounts(config)):
		m.RefuseBatch(server.NewJSAtomicPublishIncompleteBatchError())
	case staged == nil: // the server says what is wrong with it
	case b.miscounts(config) && b.overfills(staged, m, uint64(config.MaxMsgsPer)): //nolint:gosec // it is positive
		b.guard.set.Count(workaround.BatchEvicts)
		m.RefuseBatch(server.NewJSStreamStoreFailedError(server.ErrMaxMsgsPerSubject))
	case !b.fits(config, b.bytes+staged.bytes):
		b.guard.set.Count(workaround.BatchAtLimit)
		m.RefuseBatch(server.NewJSInsufficientResourcesError())
	default:
		return staged.growth
	}
	return growth{}
}

// overfills leaves the subjects with one message to the server, which counts at least one.
func (b *batches) overfills(staged *batch, commit seam.Arrival, limit uint64) bool {
	for subject, count := range staged.counted {
		if count == 1 {
			continue
		}
		if count+b.ahead(commit, subject)+commit.Count(subject) > limit {
			return true
		}
	}
	return false
}

// ahead counts a subject's messages in the queue. Those from before an edit of the stream may have any subject.
func (b *batches) ahead(commit seam.Arrival, subject string) uint64 {
	count := uint64(commit.Ahead - len(b.queued)) //nolint:gosec // see dequeue
	for _, g := range b.queued {
		if g.subjects == nil && g.bytes > 0 {
			count++
		}
		count += g.subjects[subject]
	}
	return count
}
