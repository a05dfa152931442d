package api

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	auditInterval = 5 * time.Second // between two looks without a hint
	// auditPace is the least time between the starts of two looks. A look that finds a change costs about a dozen
	// requests, far more than the change itself, so a burst of changes is copied in batches. It must be well below
	// carryTimeout.
	auditPace    = 100 * time.Millisecond
	auditTimeout = 2 * time.Second
	auditRetry   = 2 * time.Second // between two attempts to add a record
	auditSlack   = time.Minute     // by which the clocks of two streams' leaders may differ
	// auditPatience is how long the audit stream's leader may refuse all records of a bucket before
	// it must step down. A leader refuses a conditional write while another one to the same subject
	// is in progress. If it never hears the end of one, it would refuse for ever.
	auditPatience = 10 * time.Second
	// auditRoomWait is between two looks of a change that waits for the trail.
	auditRoomWait = 20 * time.Millisecond
	// headerAudited is part of the last record of every write. It tells how far the trail of every
	// bucket was then, as BUCKET=REVISION, separated by spaces.
	headerAudited = "Unibus-Audited"
)

// Trail copies who, what and when of every change from the buckets to the audit stream. The facts
// are stored with the change itself, so a node that dies right after a change leaves no gap. The
// next node continues after the last record. A compare-and-set makes each record once. A change
// must not push a revision out of the bucket's history that the trail misses. That of a setting
// waits (see waitForRecords), and others take the record along (see carryAuditRecords).
//
// The trail has a size limit, so new records of one bucket can push out the last record of another.
// So each write also tells how far the trail of every bucket is.
type Trail struct {
	js      streams.Client
	log     *slog.Logger
	leading func() bool // only the meta leader's node copies, to save work; two would do no harm
	ask     func()      // asks the leading node to copy now
	kicks   chan struct{}
	failing map[string]*streak
	slack   time.Duration // by which the clocks of two streams' leaders may differ

	waitTimedOutAt atomic.Pointer[time.Time] // when a change last gave up waiting for the trail

	mu   sync.Mutex
	done map[string]uint64 // by bucket: a revision up to which the trail is complete, as far as this node knows
}

// streak is a series of failures of a bucket.
type streak struct {
	since  time.Time
	warned time.Time
	moved  time.Time // when the audit stream last had to change its leader for it
}

// subjectAudit asks, in account CONTROL, for a copy of new changes.
const subjectAudit = "unibus.internal.changed"

// NewTrail returns a Trail that copies while leading returns true.
func NewTrail(js streams.Client, log *slog.Logger, leading func() bool) *Trail {
	return &Trail{
		// only a hint: every Trail also looks by itself
		js: js, log: log, leading: leading, ask: func() { _ = js.NC.Publish(subjectAudit, nil) },
		kicks: make(chan struct{}, 1), failing: map[string]*streak{}, slack: auditSlack,
		done: map[string]uint64{},
	}
}

// Kick copies new changes now, or within auditPace during a burst.
func (a *Trail) Kick() {
	select {
	case a.kicks <- struct{}{}:
	default:
	}
}

// Run copies changes until ctx ends.
func (a *Trail) Run(ctx context.Context) error {
	sub, err := a.js.NC.Subscribe(subjectAudit, func(*nats.Msg) { a.Kick() })
	if err != nil {
		return fmt.Errorf("listen for changes: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	t := time.NewTicker(auditInterval)
	defer t.Stop()
	for {
		began := time.Now()
		if a.leading() {
			for _, bucket := range streams.AuditedBuckets {
				if err := a.catchUp(ctx, bucket); ctx.Err() == nil {
					a.replaceStuckLeader(ctx, bucket, err)
				}
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.kicks:
		case <-t.C:
		}
		if !await.Sleep(ctx, auditPace-time.Since(began)) {
			return nil
		}
	}
}

// replaceStuckLeader makes the audit stream's leader step down if it keeps refusing the records of
// a bucket. The next leader starts without the memory of unfinished writes. No record gets lost or
// doubled. Other lasting failures are only logged.
func (a *Trail) replaceStuckLeader(ctx context.Context, bucket string, err error) {
	if err == nil {
		delete(a.failing, bucket)
		return
	}
	now := time.Now()
	f := a.failing[bucket]
	if f == nil {
		f = &streak{since: now, warned: now, moved: now}
		a.failing[bucket] = f
	}
	if now.Sub(f.warned) < auditPatience {
		a.log.Debug("audit: retry", "bucket", bucket, "error", err)
		return
	}
	f.warned = now
	a.log.Warn("audit: changes are missing in the trail", "bucket", bucket, "for", now.Sub(f.since).Round(time.Second),
		"error", err)
	if !streams.HasCode(err, streams.CodeWrongSequence, streams.CodeInProcess) || now.Sub(f.moved) < auditPatience {
		return
	}
	f.moved = now // the next leader gets as much time
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	if err := a.js.StepDown(ctx, streams.AuditStream); err != nil {
		a.log.Warn("audit: the stream's leader refuses all records, and does not step down", "bucket", bucket, "error", err)
		return
	}
	trail := seam.Asset{Account: streams.AccountControl, Stream: streams.AuditStream}
	leadership.FromContext(ctx).RecordAPIStepDown(trail, leadership.AuditStuck)
}

// auditedRevision returns a revision up to which the trail of a bucket is complete. The real one may be
// higher.
func (a *Trail) auditedRevision(bucket string) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.done[bucket]
}

func (a *Trail) setAudited(bucket string, revision uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.done[bucket] = max(a.done[bucket], revision)
}

// waitForRecords waits until the trail misses fewer than limit changes of a key. Then the next
// change pushes none of them out of the bucket's history. Usually that takes one read. Without a
// working trail it returns a [*control.Error] once the key has had limit changes. Any other error
// is that of a failed read. In both cases nothing was written.
func (a *Trail) waitForRecords(ctx context.Context, bucket, key string, limit int) error {
	behind := control.Errorf(control.Unavailable,
		"the audit trail is behind: it misses %d changes of %q, and more would push them out of the bucket's history", limit,
		key)
	for asked := false; ; {
		known := a.auditedRevision(bucket)
		missing, err := a.revisionsAfter(ctx, bucket, key, known, limit)
		switch {
		case asked && ctx.Err() != nil: // ctx ended during the read
			return behind
		case err != nil || len(missing) < limit:
			return err
		}
		if _, err := a.last(ctx, bucket); err == nil && a.auditedRevision(bucket) > known {
			continue // the trail was further than this node knew
		}
		if !asked {
			asked = true
			a.ask()
		}
		if !await.Sleep(ctx, auditRoomWait) {
			return behind
		}
	}
}

// revisionsAfter returns the revisions of a key after a revision, up to limit.
func (a *Trail) revisionsAfter(ctx context.Context, bucket, key string, after uint64,
	limit int) ([]streams.Stored, error) {
	var all []streams.Stored
	for len(all) < limit {
		m, err := a.js.Next(ctx, streams.BucketStream(bucket), after+1, streams.KeySubject(bucket, key))
		if err != nil || m.Seq == 0 {
			return all, err
		}
		all, after = append(all, m), m.Seq
	}
	return all, nil
}

// catchUp copies changes that follow the last record. After a page the other buckets get their turn.
func (a *Trail) catchUp(ctx context.Context, bucket string) error {
	look, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	// Most looks find nothing new. Then this is the only question.
	m, err := a.js.Next(look, streams.BucketStream(bucket), a.auditedRevision(bucket)+1, streams.KeySubject(bucket, ">"))
	if err != nil || m.Seq == 0 {
		return err
	}
	last, err := a.last(look, bucket)
	if err != nil {
		return err
	}
	if err := a.learnAll(look); err != nil {
		return err
	}
	records, err := a.backlog(ctx, bucket, last.revision)
	if err != nil {
		return err
	}
	for page := range slices.Chunk(records, auditPage) {
		if last.seq, err = a.append(ctx, page, last.seq); err != nil {
			return fmt.Errorf("append records: %w", err)
		}
		a.setAudited(bucket, page[len(page)-1].Revision)
	}
	if len(records) >= auditPage {
		a.Kick()
	}
	return nil
}

// recorded is the end of a bucket's trail.
type recorded struct {
	seq      uint64 // in the audit stream; 0 without a record
	revision uint64 // of the change in the bucket
}

func (a *Trail) last(ctx context.Context, bucket string) (recorded, error) {
	m, err := a.js.Last(ctx, streams.AuditStream, streams.AuditSubject(bucket))
	if err != nil {
		return recorded{}, fmt.Errorf("read the last record: %w", err)
	}
	if m.Seq == 0 {
		revision, err := a.pushedOut(ctx, bucket)
		return recorded{revision: revision}, err
	}
	revision, err := a.learn(bucket, m)
	return recorded{seq: m.Seq, revision: revision}, err
}

// learn reads from a bucket's record how far the trail is.
func (a *Trail) learn(bucket string, m streams.Stored) (uint64, error) {
	var r control.AuditRecord
	if err := json.Unmarshal(m.Data, &r); err != nil {
		return 0, fmt.Errorf("decode the last record: %w", err)
	}
	a.setAudited(bucket, r.Revision)
	for mark := range strings.FieldsSeq(m.Header.Get(headerAudited)) {
		name, text, _ := strings.Cut(mark, "=")
		if n, err := strconv.ParseUint(text, 10, 64); err == nil && slices.Contains(streams.AuditedBuckets, name) {
			a.setAudited(name, n)
		}
	}
	return r.Revision, nil
}

// learnAll reads the last records of all buckets, so that the next record can repeat what they
// tell.
func (a *Trail) learnAll(ctx context.Context) error {
	for _, bucket := range streams.AuditedBuckets {
		m, err := a.js.Last(ctx, streams.AuditStream, streams.AuditSubject(bucket))
		if err != nil {
			return fmt.Errorf("read the last record: %w", err)
		}
		if m.Seq == 0 {
			continue
		}
		if _, err := a.learn(bucket, m); err != nil {
			return err
		}
	}
	return nil
}

// pushedOut returns where the trail of a bucket ended that has no record left, or 0 if it never had
// one.
func (a *Trail) pushedOut(ctx context.Context, bucket string) (uint64, error) {
	info, err := a.js.StreamInfo(ctx, streams.AuditStream)
	if err != nil {
		return 0, fmt.Errorf("read the trail's state: %w", err)
	}
	if info.State.FirstSeq <= 1 {
		return 0, nil
	}
	if err := a.learnAll(ctx); err != nil {
		return 0, err
	}
	if known := a.auditedRevision(bucket); known > 0 {
		return known, nil
	}
	revision, err := a.before(ctx, streams.BucketStream(bucket), streams.KeySubject(bucket, ">"),
		info.State.FirstTime.Add(-a.slack))
	if err == nil {
		a.setAudited(bucket, revision)
	}
	return revision, err
}

// before returns the last position of a stream that is older than when. For a bucket it serves
// trails of earlier versions, whose records do not tell how far they are. Changes that are older
// than the trail's first record count as recorded and pushed out.
func (a *Trail) before(ctx context.Context, stream, filter string, when time.Time) (uint64, error) {
	info, err := a.js.StreamInfo(ctx, stream)
	if err != nil {
		return 0, fmt.Errorf("read the state of %s: %w", stream, err)
	}
	older, end := uint64(0), info.State.LastSeq
	for older < end {
		middle := older + (end-older+1)/2
		m, err := a.js.Next(ctx, stream, middle, filter)
		switch {
		case err != nil:
			return 0, fmt.Errorf("look for messages from before %v: %w", when, err)
		case m.Seq > 0 && m.When.Before(when):
			older = m.Seq
		default:
			end = middle - 1
		}
	}
	return older, nil
}

func recordOf(bucket string, m streams.Stored) control.AuditRecord {
	return control.AuditRecord{
		Who: m.Header.Get(headerWho), User: m.Header.Get(headerUser), What: m.Header.Get(headerWhat),
		Node: m.Header.Get(headerNode), When: m.When.UTC(),
		Bucket: bucket, Name: strings.TrimPrefix(m.Subject, streams.KeySubject(bucket, "")), Revision: m.Seq,
	}
}

// append adds all records or none, if the trail of their bucket ends at last. It returns the new end.
func (a *Trail) append(ctx context.Context, records []control.AuditRecord, last uint64) (uint64, error) {
	var msgs []*nats.Msg
	expect := &streams.Expect{Seq: last}
	for _, r := range records {
		body, err := json.Marshal(r)
		if err != nil {
			return 0, err
		}
		if r.Name != access.FenceKey && !strings.HasPrefix(r.Name, access.FormerKeyPrefix) {
			msgs, expect = append(msgs, streams.NewMsg(streams.AuditSubject(r.Bucket), nil, body, expect)), nil
		}
	}
	if len(msgs) == 0 {
		return last, nil
	}
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	msgs[len(msgs)-1].Header.Set(headerAudited, a.marks())
	return publishAtomically(ctx, a.js, msgs)
}

// publishAtomically stores all messages in the audit stream or none, and returns the last sequence.
func publishAtomically(ctx context.Context, js streams.Client, msgs []*nats.Msg) (uint64, error) {
	if m := msgs[0]; len(msgs) == 1 {
		return js.Publish(ctx, m.Subject, m.Header, m.Data, nil)
	}
	seq, err := js.PublishBatch(ctx, msgs)
	if streams.HasCode(err, streams.CodeNoBatches) { // an older release has created the stream
		if err = js.AllowBatches(ctx, streams.AuditStream); err == nil {
			return js.PublishBatch(ctx, msgs)
		}
	}
	return seq, err
}

// marks returns the value of headerAudited.
func (a *Trail) marks() string {
	var all []string
	for _, bucket := range streams.AuditedBuckets {
		if revision := a.auditedRevision(bucket); revision > 0 {
			all = append(all, bucket+"="+strconv.FormatUint(revision, 10))
		}
	}
	return strings.Join(all, " ")
}

// Repairs is what a node repaired in its store before it started.
type Repairs struct {
	Node    string
	Key     string // public key of the node's own identity
	Started time.Time
	What    []string
}

// RecordRepairs puts it in the trail, once.
func (a *Trail) RecordRepairs(ctx context.Context, r Repairs) {
	for i, what := range r.What {
		a.appendOnce(ctx, control.AuditRecord{Who: r.Key, What: "store.repair", When: r.Started.UTC(), Node: r.Node,
			Bucket: "store", Name: what},
			r.Node+"-"+strconv.FormatInt(r.Started.UnixNano(), 36)+"-"+strconv.Itoa(i))
	}
}

// appendOnce adds a record that is not about a bucket, and any following records in the same write. It tries until
// ctx ends.
func (a *Trail) appendOnce(ctx context.Context, r control.AuditRecord, id string, following ...control.AuditRecord) {
	body, err := json.Marshal(r)
	if err != nil {
		return
	}
	record := single{js: a.js, subject: streams.AuditSubject(r.Bucket), id: id, body: body}
	for _, next := range following {
		body, err := json.Marshal(next)
		if err != nil {
			continue
		}
		record.following = append(record.following, streams.NewMsg(streams.AuditSubject(next.Bucket), nil, body, nil))
	}
	t := time.NewTicker(auditRetry)
	defer t.Stop()
	for {
		try, cancel := context.WithTimeout(ctx, auditTimeout)
		err := record.store(try)
		cancel()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// single is a record that only its id identifies.
type single struct {
	js          streams.Client
	subject, id string
	body        []byte
	following   []*nats.Msg // stored atomically with the record, so its id stands for them too
	from        uint64      // the first sequence that an attempt can have got; 0 before the first attempt
}

// store looks for an earlier attempt first, because an outage can outlast the duplicate window.
func (s *single) store(ctx context.Context) error {
	if found, err := s.find(ctx); found || err != nil {
		return err
	}
	first := streams.NewMsg(s.subject, nats.Header{nats.MsgIdHdr: {s.id}}, s.body, nil)
	_, err := publishAtomically(ctx, s.js, append([]*nats.Msg{first}, s.following...))
	return err
}

func (s *single) find(ctx context.Context) (bool, error) {
	if s.from == 0 {
		last, err := s.js.Last(ctx, streams.AuditStream, s.subject)
		if err == nil {
			s.from = last.Seq + 1
		}
		return false, err
	}
	for {
		m, err := s.js.Next(ctx, streams.AuditStream, s.from, s.subject)
		if err != nil || m.Seq == 0 {
			return false, err
		}
		if m.Header.Get(nats.MsgIdHdr) == s.id {
			return true, nil
		}
		s.from = m.Seq + 1
	}
}
