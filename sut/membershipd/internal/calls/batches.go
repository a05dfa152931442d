package calls

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file rejects the commit of an atomic batch that nats-server would mishandle. There are three cases:
//   - With discard_new_per_subject and a limit on the whole stream, the server miscounts a batch
//     that has several messages for one subject. It accepts the batch and evicts stored messages
//     (workaround BatchEvicts).
//   - With one replica, a storage limit can stop a commit halfway (workaround BatchAtLimit,
//     batch_storage.go).
//   - A condition with a wildcard overlooks concurrent writes (workaround ExpectedWildcard, expected_wildcard.go).
//
// The check runs when the commit enters the stream's inbound queue. Messages ahead of it in the queue
// are not stored yet, so they are tracked too, and counted as if they were.
//
// Three headers define a batch: its ID, the message's position in it, and a commit header on the last message.

const (
	// maxOpenBatches and batchIdleTimeout limit the uncommitted batches that are tracked for one
	// stream. Both are well above the server's defaults of 50 batches and ten idle seconds.
	maxOpenBatches   = 1000
	batchIdleTimeout = time.Minute
	maxBatchIDLen    = 64 // bytes; the server refuses longer ones

	// maxWritesSize limits the memory of batch.writes, because a client can keep sending after the server has dropped
	// its batch. The limit is ample for the 1000 messages that the server allows by default.
	maxWritesSize = 512 << 10
)

// batchTracker tracks the atomic batches of one stream. The lock of the stream's inbound queue guards it: the stream
// holds that lock while it reports an arriving message.
type batchTracker struct {
	guard        *Guard
	stream       *stream
	wildcards    *wildcardChecker // nil if that workaround is off
	checkStorage bool             // whether commits are checked against the storage limits

	allowsBatches bool              // the stream's allow_atomic setting when last checked
	overflowed    bool              // open has overflowed, so the server may have a batch that is not tracked
	open          map[string]*batch // uncommitted batches by ID
	queued        []growth          // one entry for each message in the stream's inbound queue, oldest first
	arrivals      int               // the number of messages that have entered the stream's inbound queue
	liftedUntil   int               // see liftLimitsForCommit; 0 unless this stream has lifted the limits
	queuedBytes   int64             // the total size of queued
}

// growth is what a message or a batch may add to the stream.
type growth struct {
	bytes    int64
	subjects subjectCounts // nil unless serverMiscounts
}

// subjectCounts counts messages by their stored subject, that is, after the stream's subject transform.
type subjectCounts map[string]uint64

// batch is an atomic batch that has not been committed yet.
type batch struct {
	growth

	// limitedCounts has the counts to check against max_msgs_per_subject. It is like subjects, but leaves out the
	// rollup messages after a subject's last ordinary message, because a rollup replaces the subject's messages.
	// For example, two publishes to a subject and then a rollup count 3 in subjects, and 2 here.
	limitedCounts subjectCounts
	countsMissing bool // a message arrived while serverMiscounts was false, so subjects and limitedCounts lack it

	writes           []write // for the wildcardChecker
	writesSize       int     // estimated memory of writes, in bytes
	conditionDropped bool    // a message with a wildcard condition did not fit into writes

	lastActive time.Time
}

// trackBatches starts tracking a stream's batches if one of the workarounds applies. Storage limits are
// known only for the application's account.
func (g *Guard) trackBatches(account string, s *stream, wildcards *wildcardChecker) {
	checkStorage := account == streams.AccountBus && g.workarounds.On(workaround.BatchAtLimit)
	if s.opened.Load() && (checkStorage || wildcards != nil || g.workarounds.On(workaround.BatchEvicts)) {
		b := &batchTracker{guard: g, stream: s, wildcards: wildcards, checkStorage: checkStorage, allowsBatches: true,
			open: map[string]*batch{}}
		s.replica.OnArrivals(b.onArrival)
	}
}

// onArrival handles a message that is about to enter the stream's inbound queue.
func (b *batchTracker) onArrival(m seam.Arrival) {
	b.arrivals++
	id := seam.Header(m.Header, server.JSBatchId)
	if !b.allowsBatches && id == "" {
		return
	}
	config := b.stream.replica.Config()
	b.allowsBatches = config.AllowAtomicPublish
	if !b.allowsBatches {
		b.trimQueue(0)
		return
	}
	b.trimQueue(m.QueuedAhead)
	added := growth{bytes: m.Size + recordOverhead} // the message with its framing on disk
	if b.serverMiscounts(&config) {
		added.subjects = subjectCounts{storedSubject(config.SubjectTransform, m.Subject): 1}
	}
	if id != "" {
		b.stage(id, m, added)
		// A batch adds nothing to the stream until its commit, and then everything.
		added = b.commit(id, m, &config)
	}
	b.queued = append(b.queued, added)
	b.queuedBytes += added.bytes
}

// trimQueue drops all but the newest remaining entries of queued, because the stream has processed the others.
func (b *batchTracker) trimQueue(remaining int) {
	for ; len(b.queued) > remaining; b.queued = b.queued[1:] {
		b.queuedBytes -= b.queued[0].bytes
	}
}

// serverMiscounts reports whether the workaround BatchEvicts applies to a stream with this
// configuration. The server's checkMsgHeadersPreClusteredProposal then counts a batch's messages under the wrong
// subject, because its loop for the stream-wide limit overwrites the variable that holds the subject's count. So it
// accepts too many.
func (b *batchTracker) serverMiscounts(c *server.StreamConfig) bool {
	return rejectsAtSubjectLimit(c) && rejectsAtStreamLimit(c) && b.guard.workarounds.On(workaround.BatchEvicts)
}

// stage adds a message to its batch, and begins the batch at its first message.
func (b *batchTracker) stage(id string, m seam.Arrival, added growth) {
	if seam.Header(m.Header, server.JSBatchSeq) == "1" {
		b.begin(id)
	}
	staged := b.open[id]
	if staged == nil || seam.Header(m.Header, server.JSBatchCommit) == "eob" { // "end of batch" is not stored
		return
	}
	staged.bytes += added.bytes
	staged.lastActive = time.Now()
	staged.countsMissing = staged.countsMissing || added.subjects == nil
	staged.record(writeOf(m))
	for subject := range added.subjects {
		staged.subjects[subject]++
		if seam.Header(m.Header, server.JSMsgRollup) == "" {
			staged.limitedCounts[subject] = staged.subjects[subject]
		}
	}
}

// begin starts tracking a batch. If too many are open, it evicts the batch that has been idle longest,
// whose commit will then be rejected.
func (b *batchTracker) begin(id string) {
	if len(id) > maxBatchIDLen {
		return
	}
	maps.DeleteFunc(b.open, func(_ string, x *batch) bool { return time.Since(x.lastActive) > batchIdleTimeout })
	if len(b.open) >= maxOpenBatches {
		b.overflowed = true
		delete(b.open, slices.MinFunc(slices.Collect(maps.Keys(b.open)), func(x, y string) int {
			return b.open[x].lastActive.Compare(b.open[y].lastActive)
		}))
	}
	b.open[id] = &batch{growth: growth{subjects: subjectCounts{}}, limitedCounts: subjectCounts{},
		lastActive: time.Now()}
}

// commit returns what a batch message adds to the stream: the whole batch if the message is an
// acceptable commit, and otherwise nothing. It rejects a commit for which there is no room.
func (b *batchTracker) commit(id string, m seam.Arrival, config *server.StreamConfig) growth {
	if seam.Header(m.Header, server.JSBatchCommit) == "" {
		return growth{}
	}
	staged := b.open[id]
	delete(b.open, id)
	if refusal := b.checkCommit(staged, m, config); refusal != nil {
		m.RefuseBatch(refusal)
		return growth{}
	}
	if staged == nil { // the server reports the error for an unknown batch
		return growth{}
	}
	if b.checkStorage && config.Replicas <= 1 {
		b.liftLimitsForCommit(config.Storage)
	}
	b.wildcards.noteCommit(staged.writes)
	return staged.growth
}

// checkCommit returns the error with which to refuse a batch, or nil. staged is nil if the batch is not tracked.
func (b *batchTracker) checkCommit(staged *batch, m seam.Arrival, config *server.StreamConfig) *server.ApiError {
	miscounts := b.serverMiscounts(config)
	if staged == nil {
		if b.overflowed || miscounts { // the batch cannot be checked, but the server might store it
			return server.NewJSAtomicPublishIncompleteBatchError()
		}
		return nil
	}
	switch {
	case miscounts && staged.countsMissing: // the batch began before a configuration update
		return server.NewJSAtomicPublishIncompleteBatchError()
	// A source's messages bypass the inbound queue, so they cannot be counted.
	case miscounts && staged.repeatsSourcedSubject(config):
		b.guard.workarounds.Count(workaround.BatchEvicts)
		return server.NewJSStreamStoreFailedError(errSourcedSubjectRepeated)
	case miscounts && b.exceedsSubjectLimit(staged, m, uint64(config.MaxMsgsPer)): //nolint:gosec // it is positive
		b.guard.workarounds.Count(workaround.BatchEvicts)
		return server.NewJSStreamStoreFailedError(server.ErrMaxMsgsPerSubject)
	case staged.conditionDropped && config.Replicas > 1:
		return server.NewJSStreamStoreFailedError(errSubjectsTooLong)
	case !b.fits(config, b.queuedBytes+staged.bytes):
		b.guard.workarounds.Count(workaround.BatchAtLimit)
		return server.NewJSInsufficientResourcesError()
	}
	refusal := b.wildcards.checkBatch(staged.writes)
	b.guard.workarounds.CountIf(refusal != nil, workaround.ExpectedWildcard)
	return refusal
}

var errSubjectsTooLong = errors.New("a batch's wildcard condition cannot be checked after 512 KiB of subjects; " +
	"send a smaller batch")

var errSourcedSubjectRepeated = errors.New("a batch with several messages on a subject that a source also writes " +
	"could evict stored messages; send one message per subject, or remove the stream's max_msgs and max_bytes")

// record notes a message for the wildcardChecker, within the limit maxWritesSize.
func (x *batch) record(w write) {
	if x.writesSize < maxWritesSize {
		x.writes = append(x.writes, w)
		x.writesSize += len(w.subject) + len(w.wildcard) + recordOverhead
		return
	}
	if x.writes[len(x.writes)-1] != unrecordedWrites {
		x.writes = append(x.writes, unrecordedWrites)
	}
	x.conditionDropped = x.conditionDropped || w.wildcard != ""
}

// repeatsSourcedSubject reports whether the batch has several messages on a subject that a source may write too.
func (x *batch) repeatsSourcedSubject(config *server.StreamConfig) bool {
	for subject, count := range x.limitedCounts {
		if count > 1 && sourceMayWrite(config, subject) {
			return true
		}
	}
	return false
}

// exceedsSubjectLimit reports whether a batch would take a subject above limit messages. Subjects with
// a single message in the batch are left to the server, which always counts at least one.
func (b *batchTracker) exceedsSubjectLimit(staged *batch, commit seam.Arrival, limit uint64) bool {
	for subject, count := range staged.limitedCounts {
		if count == 1 {
			continue
		}
		// commit.Count is the number of messages on the subject that are stored or proposed.
		if count+b.queuedAhead(commit, subject)+commit.Count(subject) > limit {
			return true
		}
	}
	return false
}

// queuedAhead returns an upper bound for the number of messages on a subject that are queued ahead of
// a commit. Messages that were queued before a configuration update turned tracking on have unknown
// subjects, and all count.
func (b *batchTracker) queuedAhead(commit seam.Arrival, subject string) uint64 {
	// Start with the messages that have no entry in queued.
	count := uint64(commit.QueuedAhead - len(b.queued)) //nolint:gosec // see trimQueue
	for _, g := range b.queued {
		if subjectUnknown := g.subjects == nil && g.bytes > 0; subjectUnknown {
			count++
		}
		count += g.subjects[subject]
	}
	return count
}
