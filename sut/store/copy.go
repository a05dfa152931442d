package store

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"time"
)

// Kind of damage.
type Kind string

// Kinds of damage. The first three can be what a crash leaves behind, see Damage.Crash.
const (
	Torn         Kind = "torn"          // the last block ends inside a record
	BehindIndex  Kind = "behind-index"  // the blocks end before the last sequence in index.db
	BadIndex     Kind = "bad-index"     // index.db, which is only a cache, is not readable
	Checksum     Kind = "checksum"      // a record has a wrong checksum
	Unreadable   Kind = "unreadable"    // a block, or a part of it, cannot be read or decompressed
	MissingBlock Kind = "missing-block" // a current index.db counts messages in a block without a file
	EmptyBlock   Kind = "empty-block"   // a block is empty, and it is not the last one
	Miscount     Kind = "miscount"      // a block and a current index have different numbers of messages
	Metadata     Kind = "metadata"      // meta.inf and meta.sum do not match or cannot be read; only in audits
)

// Damage is one damaged part of a copy.
type Damage struct {
	Block  uint32 `json:"block"`
	Kind   Kind   `json:"kind"`
	Offset int64  `json:"offset"`        // in the block, after decompression
	Length int64  `json:"length"`        // up to the next readable record
	Seq    uint64 `json:"seq,omitempty"` // the likely sequence of the message that was there; 0 if unknown
	Why    string `json:"why"`
	// Last means that it is in the last block, which nats-server writes to. A power failure can damage
	// the part that was not synced.
	Last bool `json:"last,omitempty"`
	// Crash means that a killed process can explain the damage, and that no acknowledged message is
	// lost.
	Crash bool `json:"crash,omitempty"`

	zeros           bool // it begins like a page that never reached the disk
	unwritten       bool // see lacksSectors
	tornGroupCommit bool // see isTornGroupCommit
}

// Copy is one node's replica of a stream.
type Copy struct {
	Stream  Stream
	First   uint64   // as the server would report it
	Last    uint64   // as the server would report it
	Msgs    uint64   // readable live messages
	Bytes   uint64   // size of their records, as nats-server counts it
	Deleted int      // sequences between First and Last that are not live
	Damaged []Damage // in order of block and offset
	// Digest is the SHA-256 of all live messages in order. Of each it covers sequence and timestamp (8
	// bytes each, little endian), then subject, header and payload, each after its length (4 bytes).
	// Timestamps are the same in all replicas, because the leader sets them.
	Digest string

	state *recovery
}

// Corrupt counts the damage that a crash cannot explain.
func (c Copy) Corrupt() int {
	n := 0
	for _, d := range c.Damaged {
		if !d.Crash {
			n++
		}
	}
	return n
}

// Message is a live message. Its slices are valid until the next one.
type Message struct {
	Seq     uint64
	Time    int64 // nanoseconds since 1970, set by the leader
	Subject string
	Header  []byte // with its first line "NATS/1.0"; nil for none
	Payload []byte
}

// digestFormat is hashed first, so a later format cannot have the same digests.
const digestFormat = "unibus-store/1\n"

// Read reads the messages that nats-server would find if it started now.
func (s Stream) Read(ctx context.Context) (Copy, error) { return s.ReadAt(ctx, time.Now()) }

// ReadAt reads the messages that nats-server would find if it started at that time. The stream's
// maximum age counts from there, so replicas must be compared with the same time.
func (s Stream) ReadAt(ctx context.Context, at time.Time) (Copy, error) {
	if s.Err != nil {
		return Copy{}, s.Err
	}
	r, err := recoverStream(ctx, s, at)
	if err != nil {
		return Copy{}, fmt.Errorf("read stream %s: %w", s.Target(), err)
	}
	c := Copy{Stream: s, First: r.first, Last: r.last, Msgs: r.msgs, Bytes: r.bytes, Damaged: r.damage, state: r}
	if r.last >= r.first && r.last > 0 && r.last-r.first+1 > r.msgs {
		c.Deleted = int(r.last - r.first + 1 - r.msgs)
	}
	d := newDigest()
	err = c.messages(ctx, func(m Message) bool { d.add(m); return true })
	if err != nil {
		return Copy{}, fmt.Errorf("read stream %s: %w", s.Target(), err)
	}
	c.Digest = d.sum()
	return c, nil
}

// Messages reads the blocks again and calls yield for every live message in order, until yield
// returns false.
func (c Copy) Messages(yield func(Message) bool) error {
	return c.messages(context.Background(), yield)
}

func (c Copy) messages(ctx context.Context, yield func(Message) bool) error {
	if c.state == nil {
		return errors.New("the copy was not read")
	}
	var load loader
	for _, b := range c.state.blocks {
		if b.msgs == 0 {
			continue
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("read messages: %w", err)
		}
		l, err := load.load(c.state.stream, b.blockFile)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrChanged, err)
		}
		if l.fileSize != b.fileSize || l.tail != b.tail {
			return fmt.Errorf("%w: block %d", ErrChanged, b.number)
		}
		if more, err := b.messages(l.decoded, yield); err != nil || !more {
			return err
		}
	}
	return nil
}

func (b *block) messages(buf []byte, yield func(Message) bool) (more bool, err error) {
	for i := range b.refs {
		p := &b.refs[i]
		if p.dead {
			continue
		}
		if int64(p.off)+int64(p.size) > int64(len(buf)) {
			return false, fmt.Errorf("%w: block %d", ErrChanged, b.number)
		}
		x, why := parse(buf[:p.off+p.size], int(p.off), nil)
		if why != "" || x.seq != p.seq || x.ts != p.ts {
			return false, fmt.Errorf("%w: block %d", ErrChanged, b.number)
		}
		if !yield(Message{Seq: x.seq, Time: x.ts, Subject: string(x.subject), Header: x.header, Payload: x.payload}) {
			return false, nil
		}
	}
	return true, nil
}

// digest is the running sum over messages.
type digest struct {
	h   hash.Hash
	buf []byte
}

func newDigest() *digest {
	d := &digest{h: sha256.New()}
	_, _ = d.h.Write([]byte(digestFormat)) // a hash never fails to write
	return d
}

func (d *digest) add(m Message) {
	d.buf = appendMessage(d.buf[:0], m)
	_, _ = d.h.Write(d.buf) // a hash never fails to write
}

func (d *digest) sum() string { return hex.EncodeToString(d.h.Sum(nil)) }

// appendMessage encodes a message without ambiguity.
func appendMessage(b []byte, m Message) []byte {
	b = binary.LittleEndian.AppendUint64(b, m.Seq)
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Time))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(m.Subject)))
	b = append(b, m.Subject...)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(m.Header)))
	b = append(b, m.Header...)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(m.Payload)))
	return append(b, m.Payload...)
}
