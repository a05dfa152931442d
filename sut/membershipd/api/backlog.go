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
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	// headerCarried has, once for each, the audit records of revisions that this one has pushed out of
	// its key's history before the trail had them.
	headerCarried = "Unibus-Carried"
	// maxCarried is the bytes of that header from which on only revocations may add to it. It is
	// reached after several hundred changes of one key without a trail.
	maxCarried = 16 << 10
	// carryWait is how long a change waits for the trail before it carries records. It waits at all
	// because the copying node may run an earlier release, which ignores them.
	carryWait = 300 * time.Millisecond
	// maxReadAhead is how many messages are asked for at once.
	maxReadAhead = 128
)

// carry makes sure that the write m costs the trail no record, even if the trail is down. No other
// write to the bucket may come between. The errors are those of [Trail.waitForRecords].
func (a *Trail) carry(ctx context.Context, bucket string, m *nats.Msg, r room) error {
	key, history := strings.TrimPrefix(m.Subject, streams.KeySubject(bucket, "")), streams.History(bucket)
	// Writes take turns. If each one waited, those at the end of the queue would time out.
	if at := a.waitedInVain.Load(); at == nil || time.Since(*at) > requestTimeout {
		wait, cancel := context.WithTimeout(ctx, carryWait)
		defer cancel()
		if err := a.waitForRecords(wait, bucket, key, history); err == nil || wait.Err() == nil {
			return err
		}
		a.waitedInVain.Store(new(time.Now()))
	}
	known := a.audited(bucket)
	missing, err := a.missing(ctx, bucket, key, known, history)
	if err != nil || len(missing) < history {
		return err
	}
	records, err := recordsIn(bucket, missing[0], known)
	for _, record := range records {
		text, e := json.Marshal(record)
		m.Header.Add(headerCarried, string(text))
		err = errors.Join(err, e)
	}
	if m.Size()-len(m.Data) > maxCarried && r != roomToRevoke {
		return control.Errorf(control.Unavailable, "the audit trail misses about %d changes of %q: until it works "+
			"again, that can only be disabled, revoked or deleted", len(records)*history, key)
	}
	return err
}

// recordsIn returns the record of a change, and those after a revision that it carries.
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

// backlog returns the records of the changes that follow a revision, in order: usually a page at
// most. If a revision is gone, a later one may carry it, so backlog reads on. Settings carry nothing.
func (a *Trail) backlog(ctx context.Context, bucket string, after uint64) ([]control.AuditRecord, error) {
	found := map[uint64]control.AuditRecord{}
	for at := after; ; {
		page, err := readPage(ctx, a.js, streams.BucketStream(bucket), streams.KeySubject(bucket, ">"), at, auditPage)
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
			at = m.Seq
		}
		if len(page) == 0 || uint64(len(found)) == at-after || bucket == streams.BucketSettings {
			return slices.SortedFunc(maps.Values(found), func(a, b control.AuditRecord) int {
				return cmp.Compare(a.Revision, b.Revision)
			}), nil
		}
	}
}

// readPage returns up to limit messages that follow a position, from the stream's leader. The more it
// finds, the more it asks for at once.
func readPage(ctx context.Context, js streams.Client, stream, filter string, after uint64,
	limit int) (page []streams.Stored, _ error) {
	for len(page) < limit {
		answers := make([]streams.Stored, min(max(len(page), 1), maxReadAhead, limit-len(page)))
		ctx, cancel := context.WithTimeout(ctx, auditTimeout)
		var g errgroup.Group
		for i := range answers {
			g.Go(func() (err error) {
				answers[i], err = js.Next(ctx, stream, after+1+uint64(i), filter)
				return err
			})
		}
		err := g.Wait()
		if cancel(); err != nil {
			return nil, err
		}
		for _, m := range answers {
			if m.Seq == 0 { // later answers may be of a later moment, and leave a gap
				return page, nil
			}
			if m.Seq > after {
				page, after = append(page, m), m.Seq
			}
		}
	}
	return page, nil
}
