package compare

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

const (
	pageCost    = 4 << 20         // ends the answer to a read
	messageCost = 1 << 10         // at least, so that the rate limits the number of small messages too
	expirySlack = 2 * time.Second // the server expires messages by a coarse clock
)

// What a replica has at a sequence. Higher values are checksums.
const (
	absent uint64 = iota
	moot          // the message expires, or is not for this consumer
	acked         // the stream may remove the message at any time
	present
)

// A summer returns what a replica has at a sequence, and how many bytes it has read for that.
type summer func(seq uint64) (sum uint64, size int, err error)

// readAhead is what Config.VerifyAhead has allowed beyond the latest reads. The cursors of several nodes take turns,
// and each would otherwise verify its block again for every page.
type readAhead []seqset.Span

const maxCursors = 6 // each of five replicas has one for recent messages, and one runs the pass

// take returns the span that begins closest before a sequence; the zero Span if none has it.
func (all *readAhead) take(seq uint64) (closest seqset.Span) {
	for _, x := range *all {
		if closest.First < x.First && x.First <= seq && seq <= x.Last {
			closest = x
		}
	}
	if i := slices.Index(*all, closest); i >= 0 {
		*all = slices.Delete(*all, i, i+1)
	}
	return closest
}

func (all *readAhead) put(x seqset.Span) { *all = append((*all)[max(len(*all)+1-maxCursors, 0):], x) }

func (c *Comparer) read(r *replica, q request) (a answer, err error) {
	var sumOf summer
	if r.stream == nil {
		sumOf, a.End, err = r.streamSummer(time.Unix(0, q.After.Time).Add(expirySlack))
	} else {
		sumOf, a.End, err = r.consumerSummer()
	}
	if err != nil {
		return a, err
	}
	verified := seqset.Span{Last: seqset.Endless}
	if q.Gently && len(q.Spans) > 0 {
		c.update(func() { verified = r.verified.take(q.Spans[0].First) })
		defer c.update(func() { r.verified.put(verified) })
	}
	for seq := range q.Spans.All {
		if seq < verified.First || seq > verified.Last {
			if verified.Last > 0 {
				r.DoneReading(verified.Last)
			}
			last, err := c.VerifyAhead(r.asset.Account, r.asset.Stream, seq)
			if err != nil {
				return a, err
			}
			verified.Last = last
		}
		verified.First = seq + 1
		sum, size, err := sumOf(seq)
		if err != nil {
			return a, fmt.Errorf("read message %d: %w", seq, err)
		}
		c.readBytes.Add(int64(size))
		a.Sums = binary.LittleEndian.AppendUint64(a.Sums, sum)
		if a.Cost += max(int64(size), messageCost); a.Cost >= pageCost {
			break
		}
	}
	if q.Testify {
		a.Testimonies, err = c.testify(r, q.Spans, len(a.Sums)/sumSize)
	}
	return a, err
}

// testify speaks of the first n sequences. The replica will say the same after a restart.
func (c *Comparer) testify(r *replica, at seqset.Set, n int) (all testimonies, _ error) {
	blocks := r.Machine().Blocks()
	var unreadable []uint64
	if blocks != nil {
		unreadable = blocks.Dropped()
	}
	record, load := c.Absences(r.Machine()), r.Loader()
	for seq := range at.All {
		if len(all) == n {
			break
		}
		m, err := load(seq)
		_, dropped := slices.BinarySearch(unreadable, seq)
		switch {
		case err != nil:
			return nil, err
		case m != nil:
			all = append(all, testimony{Time: m.Time})
		case dropped:
			all = append(all, testimony{Absent: absence.Lost})
		default:
			all = append(all, testimony{Absent: record.Why(seq)})
		}
	}
	return all, record.Save()
}

func (r *replica) streamSummer(now time.Time) (_ summer, end uint64, err error) {
	cfg, load := r.StreamConfig(), r.Loader()
	var consumers []deliveries
	for _, m := range r.removers() {
		d, err := deliveriesOf(m)
		if err != nil {
			return nil, 0, err
		}
		consumers = append(consumers, d)
	}
	hash, err := highwayhash.New64(make([]byte, highwayhash.Size))
	var head []byte
	return func(seq uint64) (uint64, int, error) {
		m, err := load(seq)
		if m == nil {
			return absent, 0, err
		}
		size := len(m.Subject) + len(m.Header) + len(m.Body)
		if m.Expired(&cfg, now) {
			return moot, size, nil
		}
		if isAcked(cfg.Retention, consumers, m) {
			return acked, size, nil
		}
		head = head[:0]
		for _, n := range []int64{m.Time, int64(len(m.Subject)), int64(len(m.Header))} {
			head = binary.AppendVarint(head, n)
		}
		head = append(append(head, m.Subject...), m.Header...)
		hash.Reset()
		hash.Write(head)
		hash.Write(m.Body)
		return max(hash.Sum64(), present), size, nil
	}, r.state().LastSeq, err
}

// isAcked follows the server: a work queue keeps jobs without a consumer, and both kinds of stream keep
// messages that have used up max_deliver.
func isAcked(retention server.RetentionPolicy, consumers []deliveries, m *seam.Message) bool {
	done := retention == server.InterestPolicy
	for _, d := range consumers {
		if !d.matches(m.Subject) {
			continue
		}
		if d.owes(m.Seq) || d.Redelivered[m.Seq] > 0 {
			return false
		}
		done = true
	}
	return done
}

// consumerSummer says which messages a consumer still owes. Its bare numbers would not do: only its
// leader moves them past messages that are purged.
func (r *replica) consumerSummer() (_ summer, end uint64, err error) {
	d, err := deliveriesOf(r.Member)
	if err != nil {
		return nil, 0, err
	}
	load := r.Loader()
	return func(seq uint64) (uint64, int, error) {
		if !d.owes(seq) {
			return absent, 0, nil
		}
		m, err := load(seq)
		if m == nil || !d.matches(m.Subject) {
			return moot, 0, err
		}
		return present, len(m.Body), nil
	}, d.Delivered.Consumer, nil
}

// deliveries is the state of a consumer's replica.
type deliveries struct {
	*server.ConsumerState
	filters []string
}

func deliveriesOf(m seam.Member) (d deliveries, err error) {
	d.ConsumerState, d.filters, err = m.ConsumerState()
	return d, err
}

func (d deliveries) owes(seq uint64) bool {
	return seq > d.Delivered.Stream || seq > d.AckFloor.Stream && d.Pending[seq] != nil
}

func (d deliveries) owed() seqset.Set {
	owed := seqset.Range(d.Delivered.Stream+1, seqset.Endless)
	for seq := range d.Pending {
		if d.owes(seq) {
			owed = append(owed, seqset.Span{First: seq, Last: seq})
		}
	}
	return seqset.Union(owed)
}

func (d deliveries) matches(subject string) bool {
	return len(d.filters) == 0 ||
		slices.ContainsFunc(d.filters, func(f string) bool { return server.SubjectMatchesFilter(subject, f) })
}
