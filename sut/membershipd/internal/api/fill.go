package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/rules"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

// fillLimit is the percentage of a bucket's size up to which a change is accepted. JetStream refuses
// every write to a full bucket, even one that frees as much as it takes. So there is always space
// to take rights away, and for the daemon's own records.
type fillLimit uint64

const (
	fillLimitToAdd    fillLimit = rules.FullPercent // for new records
	fillLimitToEdit   fillLimit = 95                // for changes of records
	fillLimitToRevoke fillLimit = 100               // for changes that only take rights away
)

// fullHint says, by bucket, what to do instead of adding a record.
var fullHint = map[string]string{
	streams.BucketUsers:    "reuse the record of a disabled user, with users.rotate and users.enable",
	streams.BucketRoles:    "change an existing role",
	streams.BucketRooms:    "use an existing room",
	streams.BucketMembers:  "give a role the subjects of the room",
	streams.BucketSettings: "keep large values elsewhere",
}

// fills remembers what this node has added to buckets lately.
type fills struct {
	mu    sync.Mutex
	added map[string][]addition // oldest first
	sum   map[string]uint64     // of their bytes
}

type addition struct {
	at    time.Time
	bytes uint64
}

// fillMemory is how long an added record counts on top of the bucket's reported size. The record may
// be in flight, and so be missing there.
const fillMemory = time.Second

// storeOverhead is what JetStream stores with each message: its length, time, sequence and checksum.
const storeOverhead = 34

// reserve reports whether the bucket has room for size more bytes below limit, and counts them. look
// is when the bucket's present size in bytes was read.
func (f *fills) reserve(now time.Time, bucket string, look time.Time, bytes, limit uint64, size int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.added == nil {
		f.added, f.sum = map[string][]addition{}, map[string]uint64{}
	}
	recent := f.added[bucket]
	for ; len(recent) > 0 && look.Sub(recent[0].at) > fillMemory; recent = recent[1:] {
		f.sum[bucket] -= recent[0].bytes
	}
	fits := bytes+f.sum[bucket]+uint64(size) <= limit
	if fits {
		recent = append(recent, addition{now, uint64(size)})
		f.sum[bucket] += uint64(size)
	}
	f.added[bucket] = recent
	return fits
}

// checkSpace refuses a change if the bucket or a disk is too full for it. This node's own replica tells
// how full the bucket is.
func (a *Server) checkSpace(bucket string, m *nats.Msg, r fillLimit) error {
	if r == fillLimitToRevoke {
		return nil
	}
	if a.takeDisk != nil {
		if err := a.takeDisk(m.Size()+storeOverhead, r == fillLimitToAdd); err != nil {
			return control.Errorf(control.Unavailable, "%v", err)
		}
	}
	s := a.health()
	for _, b := range s.Facts.Buckets {
		if b.Name != bucket || b.MaxBytes == 0 || a.fills.reserve(time.Now(), bucket, s.At, b.Bytes,
			b.MaxBytes*uint64(r)/100, m.Size()+storeOverhead) {
			continue
		}
		return control.Errorf(control.Unavailable, "the bucket %s is %d %% full: %d of %d bytes. It takes new "+
			"records up to %d %%, other changes up to %d %%, and "+
			"always those that take rights away; %s", bucket, b.Bytes*100/b.MaxBytes, b.Bytes, b.MaxBytes, fillLimitToAdd,
			fillLimitToEdit, fullHint[bucket])
	}
	return nil
}

// isFull reports whether JetStream refused a message because the bucket is full. The leader checks
// that before it proposes a message, and every replica when it applies one. Neither stores it.
// Other storage errors have the same code.
func isFull(err error) bool {
	var e *streams.APIError
	return errors.As(err, &e) && e.ErrCode == streams.CodeStoreFailed && e.Description == server.ErrMaxBytes.Error()
}

func bucketFull(bucket string) error {
	return control.Errorf(control.Unavailable, "the bucket %s is full, and JetStream accepts no more writes to it",
		bucket)
}

// refusedFull decides what the caller hears after a full bucket refused a write. A deposed leader
// may have refused what the real leader accepted. So refusedFull looks for the record first.
// Without an error the write was done.
func (a *Server) refusedFull(ctx context.Context, b access.Bucket, w attempt) (uint64, error) {
	stored, err := a.writtenInstead(ctx, b, w)
	switch {
	case err != nil:
		return 0, control.Errorf(control.Unknown, "a leader with a full bucket refused the change; another leader "+
			"may have accepted it, and this cannot be checked: %v", err)
	case w.matches(stored):
		return stored.Seq, nil
	}
	return 0, bucketFull(users.BucketNames[b])
}

// settingRefusedFull does the same for a setting.
func (a *Server) settingRefusedFull(ctx context.Context, name, id string) (uint64, error) {
	stored, err := a.js.Last(ctx, streams.BucketStream(streams.BucketSettings),
		streams.KeySubject(streams.BucketSettings, name))
	switch {
	case err != nil:
		return 0, control.Errorf(control.Unknown, "a leader with a full bucket refused the write; another leader "+
			"may have accepted it, and this cannot be checked: %v", err)
	case stored.Seq > 0 && stored.Header.Get(headerID) == id:
		return stored.Seq, nil
	}
	return 0, bucketFull(streams.BucketSettings)
}
