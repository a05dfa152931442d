package tap

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file records atomic batches. Only a batch's last publish, the commit, gets a PubAck, and the stream stores
// either all messages of the batch or none. So the tap, the proxy between the user's application and the nodes, holds
// the messages back from the history, and then records each as if it had been published with the commit and had got
// the commit's reply. The checkers need no rules for batches.
//
// A batch without a commit is not recorded. It stores nothing, and discarding a batch is no mistake.

// A batch holds the messages of an atomic batch, in order.
type batch []*history.Traffic

// addToBatch adds a publish to its atomic batch, if it belongs to one. It reports whether the publish precedes the
// commit, so that nothing else is to be done with it. Tap.mu must be held.
func (c *conn) addToBatch(entry *history.Traffic, f *frame) (awaitsCommit bool) {
	id := header(f, "Nats-Batch-Id")
	if id == "" {
		return false
	}
	if header(f, "Nats-Batch-Sequence") == "1" {
		delete(c.openBatches, id) // an earlier attempt with the same ID
	}
	messages, commit := c.openBatches[id], header(f, "Nats-Batch-Commit")
	if commit != "eob" { // such a commit only ends the batch, and is not stored
		messages = append(messages, entry)
	}
	if commit == "" {
		c.openBatches[id] = messages
		return true
	}
	delete(c.openBatches, id)
	c.tap.committed[entry] = messages
	return false
}

// resolve returns the batch's messages, each with the time and the outcome of the commit.
func (b batch) resolve(commit history.Traffic) batch {
	conditional := slices.ContainsFunc(b, func(x *history.Traffic) bool { return x.Conditional })
	for i, x := range b {
		x.At, x.Done, x.Reply, x.Outcome = commit.At, commit.Done, commit.Reply, commit.Outcome
		x.Stream, x.Text, x.Fault, x.Conditional = commit.Stream, commit.Text, commit.Fault, conditional
		if later := uint64(len(b) - 1 - i); commit.Seq > later { // the PubAck has the sequence of the last message
			x.Seq = commit.Seq - later
		}
	}
	return b
}
