package seam

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
)

// This file decodes the commands in a stream's Raft log, in the formats that nats-server's applyStreamEntries reads. It
// also reads ahead in that log, to find the timestamp of the next message that a replica will store.
//
// A Raft entry has one or more commands. A failed publish is one that was proposed but got no sequence, because the
// stream rejected it when applying it. An expression such as *streamFailedSeqs.of(s) is a private field of the server
// (layout.go), and decodeStreamMsg and loadEntry are the server's own functions (links.go).

// Operations in a stream's Raft log, which are the first byte of a command. They are the values of nats-server's
// entryOp constants, such as streamMsgOp.
const (
	opMessage           = 4
	opPurge             = 5
	opDelete            = 6
	opCompressedMessage = 14
	opSkip              = 15
	opBatch             = 16
	opBatchCommit       = 17
)

// A Command is a decoded change from a stream's Raft log. At most one of its fields is set.
type Command struct {
	Publish *Publish
	Purge   *Purge
	Delete  *server.JSApiMsgDeleteRequest
	Skip    *server.DeleteRange
}

// Publish is the command to store a message.
type Publish struct {
	After    uint64 // the stream's last sequence before this message, plus its number of failed publishes
	Time     int64  // Unix nanoseconds
	Header   []byte
	BodyLen  int
	BatchSeq uint64 // 0 outside of an atomic batch
	Staged   bool   // part of an atomic batch, but not the message that commits it
}

// Purge is the command to purge messages.
type Purge struct {
	LastSeq uint64                         `json:"last_seq"` // as of when the leader got the request
	Request server.JSApiStreamPurgeRequest `json:"request"`
}

var errShortCommand = errors.New("a command of the Raft log is too short")

// DecodeCommand decodes a command from a stream's Raft log.
func DecodeCommand(b []byte) (c Command, err error) {
	if len(b) == 0 {
		return c, errShortCommand
	}
	switch op, b := b[0], b[1:]; op {
	case opPurge:
		err = json.Unmarshal(b, &c.Purge)
	case opDelete:
		err = json.Unmarshal(b, &c.Delete)
	case opSkip:
		err = json.Unmarshal(b, &c.Skip)
	case opMessage:
		c.Publish, err = decodePublish(b)
	case opCompressedMessage:
		if b, err = s2.Decode(nil, b); err == nil {
			c.Publish, err = decodePublish(b)
		}
	case opBatch, opBatchCommit:
		return decodeBatch(b, op == opBatch)
	default:
		err = fmt.Errorf("%w: the command %d is unknown", ErrServerMismatch, op)
	}
	return c, err
}

// decodePublish decodes a message. It returns nil for a flow control message of a mirror or source, which is not
// stored.
func decodePublish(b []byte) (p *Publish, err error) {
	_, reply, header, body, after, ts, _, err := decodeStreamMsg(b)
	isFlowControl := len(body) == 0 && reply != "" && bytes.HasPrefix(header, []byte("NATS/1.0 100 "))
	if !isFlowControl {
		p = &Publish{After: after, Time: ts, Header: header, BodyLen: len(body)}
	}
	return p, err
}

// decodeBatch decodes a message of an atomic batch, as nats-server's decodeBatchMsg does. The format is a two-byte
// length, a batch ID of that length, the sequence within the batch as a uvarint, and a nested command.
func decodeBatch(b []byte, staged bool) (Command, error) {
	if len(b) < 2 {
		return Command{}, errShortCommand
	}
	idEnd := 2 + int(binary.LittleEndian.Uint16(b))
	b = b[min(len(b), idEnd):]
	seq, n := binary.Uvarint(b)
	if n <= 0 {
		return Command{}, errShortCommand
	}
	c, err := DecodeCommand(b[n:])
	if c.Publish != nil {
		c.Publish.BatchSeq, c.Publish.Staged = seq, staged
	}
	return c, err
}

// A Lookahead reads the entries that a stream is about to apply. The zero value is ready to use.
type Lookahead struct {
	node      server.RaftNode
	index     uint64     // the last entry read
	publishes []*Publish // the remaining commands of that entry; nil for any that is not a publish
}

// NextTime returns the timestamp of the message that follows seq in the Raft log, or the current time if the log
// has no such message yet.
//
// Only the store's update callback for seq may call it, because it relies on the stream being locked. During a stream
// catch-up the stream is not locked, and NextTime returns the current time.
func (l *Lookahead) NextTime(m Machine, seq uint64) (int64, error) {
	node := streamRaft.of(m.stream)
	if streamCatchingUp.of(m.stream).Load() || *node == nil {
		return time.Now().UnixNano(), nil
	}
	if l.node != *node {
		*l = Lookahead{node: *node}
	}
	streamProposalLock.of(m.stream).Lock()
	// Publish.After also counts failed publishes.
	seq += *streamFailedSeqs.of(m.stream)
	streamProposalLock.of(m.stream).Unlock()
	return l.timeAfter(seq)
}

// FirstTime is like [Lookahead.NextTime] for a stream that has not started to apply its Raft log.
func FirstTime(node server.RaftNode, seq uint64) (int64, error) {
	index, encoded, _ := node.LoadLastSnapshot() // without a snapshot, start at the first entry
	if state, err := server.DecodeStreamState(encoded); err == nil {
		seq += state.Failed
	}
	return (&Lookahead{node: node, index: index}).timeAfter(seq)
}

// timeAfter returns the timestamp of the first unapplied publish whose After is at least after, or the current time if
// there is none.
func (l *Lookahead) timeAfter(after uint64) (int64, error) {
	last, committed, applied := l.node.Progress()
	p, err := l.find(after, applied, committed)
	if p == nil && err == nil {
		// A node learns of a commit from a later entry or from a leader. After a restart, the end of its log therefore
		// looks uncommitted, although its publishes may have been acknowledged. A new leader can still replace those
		// entries, so they are not cached, and it is no error if they are gone.
		uncommitted := Lookahead{node: l.node, index: max(l.index, committed)}
		p, _ = uncommitted.find(after, applied, last)
	}
	if p == nil {
		return time.Now().UnixNano(), err
	}
	return p.Time, nil
}

// find returns the first publish whose After is at least after, in the entries after applied and up to limit. It
// returns nil if there is none. It skips staged messages, because their batch may be abandoned.
func (l *Lookahead) find(after, applied, limit uint64) (*Publish, error) {
	for {
		for ; len(l.publishes) > 0; l.publishes = l.publishes[1:] {
			if p := l.publishes[0]; p != nil && !p.Staged && p.After >= after {
				return p, nil
			}
		}
		next := max(l.index, applied) + 1 // the first entry that is neither read nor applied
		if next > limit {
			return nil, nil
		}
		if err := l.read(next); err != nil {
			return nil, err
		}
	}
}

// read loads the entry at index, and appends its commands to l.publishes.
func (l *Lookahead) read(index uint64) error {
	entry, err := loadEntry(raftOf(l.node), index)
	if err != nil {
		return err
	}
	l.index = index
	for _, part := range *entryParts.of(entry) {
		if part.Type == server.EntryNormal {
			c, _ := DecodeCommand(part.Data) // the server reports a bad command when it applies it
			l.publishes = append(l.publishes, c.Publish)
		}
	}
	return nil
}
