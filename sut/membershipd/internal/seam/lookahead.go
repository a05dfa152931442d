package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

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

// Overdue lists the messages whose TTL has passed, and that the store's timer has not removed yet.
func (a *Appender) Overdue(each func(seq uint64, expired int64)) {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if wheel := *filesTTLs.of(a.store); wheel != nil {
		wheel.ExpireTasks(func(seq uint64, expired int64) bool { each(seq, expired); return false })
	}
}
