package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file keeps the audit trail complete while the trail's stream is unavailable.
//
// Each change is a write to a KV bucket, and is copied from there to the trail afterwards. A bucket keeps only a few
// revisions per key, so while copying is stalled, a new write can evict a revision that the trail does not have yet.
// Refusing that write would make it impossible to revoke access during the outage. Instead, the new message carries
// the audit record of the evicted revision in a header, along with any records that the evicted revision carried
// itself.
//
// For example, suppose that a key keeps two revisions, and that neither 5 nor 6 has been copied. Revision 7 then
// carries the record of 5. When copying resumes, backlog reads 6 and 7, and returns the records of 5, 6 and 7.

const (
	// headerCarried holds one carried audit record, as JSON. The header is repeated for each record.
	headerCarried = "Unibus-Carried"
	// maxCarriedBytes is the header size in bytes above which only revocations are accepted. It is reached after several
	// hundred changes to one key while the trail is down.
	maxCarriedBytes = 16 << 10
	// carryTimeout is how long a write waits for the trail to catch up before it carries records. Waiting is preferred,
	// because the node that copies to the trail may run an earlier release, which ignores carried records.
	carryTimeout = 300 * time.Millisecond
	// maxReadAhead is the maximum number of concurrent requests in readPage.
	maxReadAhead = 128
)

// carryAuditRecords ensures that writing m does not evict a revision whose audit record would be lost. It waits briefly
// for the trail, and then adds the endangered records to m's header. No other write to the bucket may happen between
// this call and the write of m. It returns the same errors as [Trail.waitForRecords], and also refuses the write if its
// header would exceed maxCarriedBytes, unless the write is a revocation.
func (a *Trail) carryAuditRecords(ctx context.Context, bucket string, m *nats.Msg, limit fillLimit) error {
	// history is the number of revisions that the bucket keeps per key.
	key, history := strings.TrimPrefix(m.Subject, streams.KeySubject(bucket, "")), streams.History(bucket)
	// Skip the wait if one has timed out recently. Writes are serialized, so if each of them waited, the requests at
	// the end of the queue would time out.
	if at := a.waitTimedOutAt.Load(); at == nil || time.Since(*at) > requestTimeout {
		wait, cancel := context.WithTimeout(ctx, carryTimeout)
		defer cancel()
		if err := a.waitForRecords(wait, bucket, key, history); err == nil || wait.Err() == nil {
			return err
		}
		a.waitTimedOutAt.Store(new(time.Now()))
	}
	// The trail is complete up to the revision audited.
	audited := a.auditedRevision(bucket)
	uncopied, err := a.revisionsAfter(ctx, bucket, key, audited, history) // oldest first
	if err != nil {
		return err
	}
	if len(uncopied) < history { // the write evicts none of them
		return nil
	}
	records, err := recordsIn(bucket, uncopied[0], audited)
	for _, record := range records {
		text, e := json.Marshal(record)
		m.Header.Add(headerCarried, string(text))
		err = errors.Join(err, e)
	}
	headerSize := m.Size() - len(m.Data)
	onlyRevokes := limit == fillLimitToRevoke // the limit of changes that only take rights away
	if headerSize > maxCarriedBytes && !onlyRevokes {
		// Each of the key's stored revisions carries about as many records as m does, which gives the estimate.
		return control.Errorf(control.Unavailable, "the audit trail misses about %d changes of %q: until it works "+
			"again, that can only be disabled, revoked or deleted", len(records)*history, key)
	}
	return err
}

// recordsIn returns the audit record of m, followed by the records that m carries with a revision greater than after.
func recordsIn(bucket string, m streams.Stored, after uint64) ([]control.AuditRecord, error) {
	records := []control.AuditRecord{recordOf(bucket, m)}
	for _, text := range m.Header.Values(headerCarried) {
		var r control.AuditRecord
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			return nil, fmt.Errorf("decode a record that revision %d carries: %w", m.Seq, err)
		}
		if r.Revision > after {
			records = append(records, r)
		}
	}
	return records, nil
}

// backlog returns the audit records of the bucket's changes after the given revision, in order. It normally reads one
// page. If the revisions have a gap, it keeps reading, because a later message may carry the missing record. Messages
// in the settings bucket never carry records.
func (a *Trail) backlog(ctx context.Context, bucket string, after uint64) ([]control.AuditRecord, error) {
	found := map[uint64]control.AuditRecord{}
	for readUpTo := after; ; {
		page, err := readPage(ctx, a.js, streams.BucketStream(bucket), streams.KeySubject(bucket, ">"), readUpTo,
			auditPage)
		if err != nil {
			return nil, err
		}
		for _, m := range page {
			records, err := recordsIn(bucket, m, after)
			if err != nil {
				return nil, err
			}
			for _, r := range records {
				found[r.Revision] = r
			}
			readUpTo = m.Seq
		}
		noGap := uint64(len(found)) == readUpTo-after
		if len(page) == 0 || noGap || bucket == streams.BucketSettings {
			return slices.SortedFunc(maps.Values(found), func(a, b control.AuditRecord) int {
				return cmp.Compare(a.Revision, b.Revision)
			}), nil
		}
	}
}

// readPage reads up to limit messages with sequences greater than after from the stream leader. It sends requests
// concurrently, in batches that grow with the number of messages found, so that an idle stream costs one request.
func readPage(ctx context.Context, js streams.Client, stream, filter string, after uint64,
	limit int) (page []streams.Stored, _ error) {
	for len(page) < limit {
		batchSize := max(len(page), 1) // 1, 1, 2, 4 and so on
		answers := make([]streams.Stored, min(batchSize, maxReadAhead, limit-len(page)))
		ctx, cancel := context.WithTimeout(ctx, auditTimeout)
		var g errgroup.Group
		for i := range answers {
			g.Go(func() (err error) {
				answers[i], err = js.Next(ctx, stream, after+1+uint64(i), filter)
				return err
			})
		}
		err := g.Wait()
		cancel()
		if err != nil {
			return nil, err
		}
		for _, m := range answers {
			// This request found no message. Another request in the batch may have been answered later and found a new
			// message, but using it could leave a gap.
			if m.Seq == 0 {
				return page, nil
			}
			if m.Seq > after { // where sequences are missing, several requests find the same message
				page, after = append(page, m), m.Seq
			}
		}
	}
	return page, nil
}
