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

// This file computes digests: one number per sequence that says what a replica has there. A node that compares the
// replicas of a stream or consumer asks each for a page of digests (verbRead in protocol.go).
//
// Replicas remove expired and acknowledged messages at their own pace. Such messages get a marker instead of a
// checksum, so that a comparison can tell a pending removal from a real difference.

const (
	// maxPageCost is the number of bytes after which a response to verbRead ends.
	maxPageCost = 4 << 20
	// minMessageCost is the least that a sequence counts for, in bytes, so that the scan's rate also limits the
	// number of small messages.
	minMessageCost = 1 << 10
	// expirySlack is how long before its expiry a message counts as expired. The server expires messages by a coarse
	// clock.
	expirySlack = 2 * time.Second
)

// Special digests. A stream's checksums are digestPresent or higher. For a consumer, a message is outstanding if it is
// undelivered or awaits its ack.
const (
	digestAbsent     uint64 = iota // the stream lacks the message, or it is not outstanding for the consumer
	digestIrrelevant               // the message is expiring; for a consumer, it is filtered out or gone from the stream
	digestAcked                    // the message is acknowledged, so the stream may remove it at any time
	digestPresent                  // the message is outstanding for the consumer
)

// A digestFunc returns a replica's digest at a sequence, and the number of bytes that it read.
type digestFunc func(seq uint64) (sum uint64, size int, err error)

// verifiedSpans avoids verifying a block again for every page. The background scan (scan.go) works through a stream
// from several positions, its cursors, which take turns. For each cursor, verifiedSpans holds the sequences ahead of
// it whose block Config.VerifyAhead has checked for damage. A span is used up as it is read, so that no reader relies
// on an old verification.
type verifiedSpans []seqset.Span

// maxCursors allows for a cursor over recent messages on each of up to five replicas, plus one for the full pass.
const maxCursors = 6

// take removes and returns the span that contains seq and begins closest to it, or the zero Span if there is none.
func (spans *verifiedSpans) take(seq uint64) (closest seqset.Span) {
	for _, span := range *spans {
		if closest.First < span.First && span.First <= seq && seq <= span.Last {
			closest = span
		}
	}
	if i := slices.Index(*spans, closest); i >= 0 {
		*spans = slices.Delete(*spans, i, i+1)
	}
	return closest
}

// put adds a span, dropping the oldest if there are maxCursors already.
func (spans *verifiedSpans) put(span seqset.Span) {
	excess := max(len(*spans)+1-maxCursors, 0)
	*spans = append((*spans)[excess:], span)
}

// readDigests responds to verbRead with the digests of the first requested sequences, up to maxPageCost.
func (c *Comparer) readDigests(r *replica, req request) (resp response, err error) {
	var digestOf digestFunc
	if r.isStream() {
		// Use the request's time instead of the local clock, so that all replicas agree on what has expired.
		digestOf, resp.End, err = r.streamDigester(time.Unix(0, req.After.Time).Add(expirySlack))
	} else {
		digestOf, resp.End, err = r.consumerDigester()
	}
	if err != nil {
		return resp, err
	}
	// A background read verifies each block first, because the server freezes a stream when it hits damage. Other
	// reads treat all sequences as verified.
	verified := seqset.Span{Last: seqset.MaxSeq}
	if req.Background && len(req.Spans) > 0 {
		c.withLock(func() { verified = r.verified.take(req.Spans[0].First) })
		defer c.withLock(func() { r.verified.put(verified) })
	}
	for seq := range req.Spans.All {
		if seq < verified.First || seq > verified.Last {
			if verified.Last > 0 {
				r.ReleaseCache(verified.Last) // let the server drop the finished block from its cache
			}
			last, err := c.VerifyAhead(r.asset.Account, r.asset.Stream, seq)
			if err != nil {
				return resp, err
			}
			verified.Last = last
		}
		verified.First = seq + 1 // use up the span
		digest, size, err := digestOf(seq)
		if err != nil {
			return resp, fmt.Errorf("read message %d: %w", seq, err)
		}
		c.readBytes.Add(int64(size))
		resp.Digests = binary.LittleEndian.AppendUint64(resp.Digests, digest)
		if resp.BytesRead += max(int64(size), minMessageCost); resp.BytesRead >= maxPageCost {
			break
		}
	}
	if req.WantEvidence {
		resp.Evidence, err = c.collectEvidence(r, req.Spans, len(resp.Digests)/digestSize)
	}
	return resp, err
}

// collectEvidence returns evidence for the first n of seqs: the message's timestamp, or why the replica lacks the
// message. It saves the absence record, which holds those reasons, so that they are the same after a restart.
func (c *Comparer) collectEvidence(r *replica, seqs seqset.Set, n int) (list evidenceList, _ error) {
	blocks := r.StreamReplica().Blocks()
	var unreadable []uint64
	if blocks != nil {
		unreadable = blocks.LostSeqs() // the sequences that nats-server has recorded as lost
	}
	record := c.absenceRecord(r)
	load := r.Loader()
	for seq := range seqs.All {
		if len(list) == n {
			break
		}
		m, err := load(seq)
		_, dropped := slices.BinarySearch(unreadable, seq)
		switch {
		case err != nil:
			return nil, err
		case m != nil:
			list = append(list, r.evidenceFor(m))
		case dropped:
			list = append(list, evidence{Absent: absence.Lost})
		default:
			list = append(list, evidence{Absent: record.Why(seq)})
		}
	}
	return list, record.Save()
}

// streamDigester returns the stream's digestFunc and last sequence. Messages that have expired by now are
// irrelevant. The checksum covers timestamp, subject, headers and payload.
func (r *replica) streamDigester(now time.Time) (_ digestFunc, end uint64, err error) {
	cfg := r.StreamConfig()
	load := r.Loader()
	var consumers []consumerState
	for _, m := range r.removingConsumers() {
		d, err := consumerStateOf(m)
		if err != nil {
			return nil, 0, err
		}
		consumers = append(consumers, d)
	}
	hash, err := highwayhash.New64(make([]byte, highwayhash.Size)) // the same all-zero key on every node
	var head []byte
	return func(seq uint64) (uint64, int, error) {
		m, err := load(seq)
		if m == nil {
			return digestAbsent, 0, err
		}
		size := len(m.Subject) + len(m.Header) + len(m.Body)
		if m.Expired(&cfg, now) {
			return digestIrrelevant, size, nil
		}
		if isAcked(cfg.Retention, consumers, m) {
			return digestAcked, size, nil
		}
		// Include the lengths, so that moving bytes between subject, headers and payload changes the checksum.
		head = head[:0]
		for _, n := range []int64{m.Time, int64(len(m.Subject)), int64(len(m.Header))} {
			head = binary.AppendVarint(head, n)
		}
		head = append(append(head, m.Subject...), m.Header...)
		hash.Reset()
		hash.Write(head)
		hash.Write(m.Body)
		return max(hash.Sum64(), digestPresent), size, nil // a checksum must not look like a lower marker
	}, r.state().LastSeq, err
}

// isAcked reports whether the retention policy allows removing m. It follows nats-server: a work queue keeps
// messages that match no consumer, and both work queues and interest streams keep messages that have used up
// max_deliver.
func isAcked(retention server.RetentionPolicy, consumers []consumerState, m *seam.Message) bool {
	done := retention == server.InterestPolicy // the result if no consumer matches
	for _, d := range consumers {
		if !d.matches(m.Subject) {
			continue
		}
		// An ack clears the redelivery count, so a count without a pending delivery means that max_deliver is used up.
		if d.isOutstanding(m.Seq) || d.Redelivered[m.Seq] > 0 {
			return false
		}
		done = true
	}
	return done
}

// consumerDigester returns the consumer's digestFunc, which tells whether a message is outstanding, and its number
// of deliveries. Comparing ack floors and delivered sequences directly would give false positives, because only the
// leader moves them past purged messages.
func (r *replica) consumerDigester() (_ digestFunc, end uint64, err error) {
	d, err := consumerStateOf(r.Member)
	if err != nil {
		return nil, 0, err
	}
	load := r.Loader()
	return func(seq uint64) (uint64, int, error) {
		if !d.isOutstanding(seq) {
			return digestAbsent, 0, nil
		}
		m, err := load(seq)
		if m == nil || !d.matches(m.Subject) {
			return digestIrrelevant, 0, err
		}
		return digestPresent, len(m.Body), nil
	}, d.Delivered.Consumer, nil
}

// consumerState is the state of a consumer replica, with its filter subjects.
type consumerState struct {
	*server.ConsumerState
	filters []string
}

func consumerStateOf(m seam.Member) (d consumerState, err error) {
	d.ConsumerState, d.filters, err = m.ConsumerState()
	return d, err
}

// isOutstanding reports whether seq is undelivered or awaits its ack. It ignores the filters.
func (d consumerState) isOutstanding(seq uint64) bool {
	return seq > d.Delivered.Stream || seq > d.AckFloor.Stream && d.Pending[seq] != nil
}

// outstanding returns all sequences for which isOutstanding is true, including all future ones.
func (d consumerState) outstanding() seqset.Set {
	seqs := seqset.Range(d.Delivered.Stream+1, seqset.MaxSeq)
	for seq := range d.Pending {
		if d.isOutstanding(seq) {
			seqs = append(seqs, seqset.Span{First: seq, Last: seq})
		}
	}
	return seqset.Union(seqs)
}

func (d consumerState) matches(subject string) bool {
	return len(d.filters) == 0 ||
		slices.ContainsFunc(d.filters, func(f string) bool { return server.SubjectMatchesFilter(subject, f) })
}
