package seam

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	_ "unsafe" // for linkname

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
