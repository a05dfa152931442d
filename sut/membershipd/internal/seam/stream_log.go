package seam

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
)

// The first byte of a command in the Raft log of a stream.
const (
	opMessage           = 4
	opPurge             = 5
	opDelete            = 6
	opCompressedMessage = 14
	opSkip              = 15
	opBatch             = 16
	opBatchCommit       = 17
)

// A Command changes a stream. At most one of its fields is set.
type Command struct {
	Publish *Publish
	Purge   *Purge
	Delete  *server.JSApiMsgDeleteRequest
	Skip    *server.DeleteRange
}

// Publish stores a message.
type Publish struct {
	After    uint64 // the stream's last sequence, plus the number of publishes that have failed
	Time     int64
	Header   []byte
	BatchSeq uint64 // 0 outside of an atomic batch
	Staged   bool   // more of its batch follows
}

// Purge removes messages.
type Purge struct {
	LastSeq uint64                         `json:"last_seq"` // when the leader got the request
	Request server.JSApiStreamPurgeRequest `json:"request"`
}

var errShortCommand = errors.New("a command of the Raft log is too short")

// DecodeCommand reads a command of a stream's Raft log.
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
		err = fmt.Errorf("%w: the command %d is unknown", ErrServer, op)
	}
	return c, err
}

// decodePublish returns nil for the flow control of a mirror or source, which is not stored.
func decodePublish(b []byte) (p *Publish, err error) {
	_, reply, header, body, after, ts, _, err := decodeStreamMsg(b)
	if len(body) > 0 || reply == "" || !isControlHeader(header) {
		p = &Publish{After: after, Time: ts, Header: header}
	}
	return p, err
}

// decodeBatch reads: length(2) id sequence(varint) command.
func decodeBatch(b []byte, staged bool) (Command, error) {
	if len(b) < 2 {
		return Command{}, errShortCommand
	}
	b = b[min(len(b), 2+int(binary.LittleEndian.Uint16(b))):]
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

// A Lookahead reads the committed entries that a stream is about to apply.
type Lookahead struct {
	node      server.RaftNode
	index     uint64
	publishes []*Publish // the rest of that entry
}

// NextTime returns the timestamp of the message after seq, or now if the log does not have it. Only the
// store's callback for seq may call it: the stream is locked then, unless it copies messages.
func (l *Lookahead) NextTime(m Machine, seq uint64) (int64, error) {
	node := streamRaft.of(m.stream)
	if streamCopies.of(m.stream).Load() || *node == nil {
		return time.Now().UnixNano(), nil
	}
	if l.node != *node {
		*l = Lookahead{node: *node}
	}
	streamProposalLock.of(m.stream).Lock()
	seq += *streamRefusals.of(m.stream)
	streamProposalLock.of(m.stream).Unlock()
	return l.timeAfter(seq)
}

// FirstTime is NextTime for a stream that has yet to apply the log of its group.
func FirstTime(node server.RaftNode, seq uint64) (int64, error) {
	index, encoded, _ := node.LoadLastSnapshot() // without one, the log begins at the first entry
	if state, err := server.DecodeStreamState(encoded); err == nil {
		seq += state.Failed
	}
	return (&Lookahead{node: node, index: index}).timeAfter(seq)
}

func (l *Lookahead) timeAfter(after uint64) (_ int64, err error) {
	_, committed, applied := l.node.Progress()
	for ; err == nil; err = l.read(max(l.index, applied) + 1) {
		for ; len(l.publishes) > 0; l.publishes = l.publishes[1:] {
			if p := l.publishes[0]; p != nil && !p.Staged && p.After >= after { // a batch may be abandoned
				return p.Time, nil
			}
		}
		if max(l.index, applied) >= committed {
			break
		}
	}
	return time.Now().UnixNano(), err
}

func (l *Lookahead) read(index uint64) error {
	entry, err := loadEntry(raftOf(l.node), index)
	if err != nil {
		return err
	}
	l.index = index
	for _, part := range *entryParts.of(entry) {
		if part.Type == server.EntryNormal {
			c, _ := DecodeCommand(part.Data) // the server reports it
			l.publishes = append(l.publishes, c.Publish)
		}
	}
	return nil
}
