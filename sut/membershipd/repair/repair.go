// Package repair makes a node's store whole before the embedded server starts. While the server
// runs, it scrubs the store, and helps replicas that do not catch up.
//
// nats-server drops the rest of a block at the first record that does not verify. It says nothing
// and may then lead with what is left. So a node verifies every block before the server first reads
// it: at the start, or after a clean stop when the server opens it. A background check would not be
// enough, because a consumer may reach the damage first: nats-server then skips the message silently, and
// a snapshot reports it to other replicas as deleted. Keeping an unverified replica from leading would not
// be enough either, because followers may answer direct gets.
//
// The node decides for each hole in each stream and Raft log, whatever else is damaged and whichever
// nodes run:
//
//	own Raft log    another copy   all copies
//	has the rest    has it all     have answered    the node
//	yes             -              -                Replay: cuts the copy off there, and the server replays
//	no              yes            -                Fetch: takes the missing records from that copy
//	no              no             yes              Merge: takes what any copy has, and reports what is lost
//	no              no             no               Wait: asks again, and says for whom it waits
//
// [decide] is this table, and empty.go has its one exception. A copy has not answered while its node has yet to apply
// the messages from its Raft log. A stream with one replica waits for no other copy, and Merge keeps all that verifies.
// A damaged Raft log is replaced as a whole where no node has the single entries any more: by one that goes at least as
// far, or by the longest if all nodes have answered. Where its end is damaged, nothing tells how far it went, and all
// must answer.
//
// No message that verifies is ever removed. A Raft log is cut off at the damage if no other node
// has it, or if only its end is damaged and no other node has as many entries. Damaged blocks are
// kept below damaged/ in the data directory until the repaired stream verifies and has all that they
// held. Where messages are lost they stay there, and the node reports the loss until a person removes
// the directory.
//
// # Limits
//
// The server can read damage before the node finds it:
//
//   - Held blocks and the watch need Linux, do not cover Raft logs, and use at most a quarter of the file descriptors.
//     Only the scrub checks the remaining blocks of a running node.
//   - A block is not watched for up to a second after it is created or released, and briefly after a periodic sync.
//   - The watch finds a file that was truncated to zero bytes only by a periodic search. If the server gets there
//     first, it drops the messages, and the scrub reports them as lost.
//   - The kernel breaks a lease after fs.lease-break-time. If the node freezes for longer, the server reads the block.
//
// Checksums do not reveal all damage. A flipped bit in a record's length fields can move the boundary between subject
// and payload, and after SIGKILL a block may be missing or end early between two records. Package compare notices these
// cases. A stream with one replica notices only that its end is missing (syncedend.go), or all its files (vanished.go).
//
// A repair cannot restore everything. In a stream with one replica, an interrupted and unacknowledged write can be
// reported as lost. A node whose meta group log was damaged may miss that a consumer was deleted and created again.
//
// # Terms
//
//   - A block is one of the files in which nats-server stores a stream's messages or a Raft log's entries.
//   - The audit verifies the store before the server starts.
//   - A fast start follows a clean stop. Its audit skips unchanged blocks and holds them instead: a held block cannot
//     be opened until it has been verified (faststart.go).
//   - The scrub verifies the store in the background, in repeated passes (scrub.go).
//   - The watch verifies each block when the running server loads it (watch.go).
//   - A stream is frozen on this node when the server is blocked on one of its damaged blocks (stop.go).
//   - Damage found at run time is repaired by a restart. A node waits for its turn, so that nodes restart one at a
//     time (turn.go).
package repair

import (
	"slices"
	"time"
)

// An action is what a node does about one hole.
type action string

const (
	replay action = "replay"
	fetch  action = "fetch"
	merge  action = "merge"
	wait   action = "wait"
)

// testimony is what another node says about a hole.
type testimony struct {
	Node    string `json:"node"`
	HasCopy bool   `json:"holds"` // it has a copy
	Whole   bool   `json:"whole"` // its copy has everything that can be missing in the hole
	// Replays means that its Raft log may still bring what its copy lacks.
	Replays bool `json:"replays,omitempty"`
	// Created is that of its copy of a stream; zero from an earlier release.
	Created time.Time `json:"created,omitzero"`
}

// evidence is all that a decision rests on.
type evidence struct {
	logged   bool // this node's own Raft log has everything from the hole on
	patient  bool // it waits for nodes that replay their logs
	replicas int  // of the stream; 0 where that is not known
	nodes    int  // in the cluster
	others   []testimony
}

// decide says what to do about a hole, and with whose copies.
func decide(e evidence) (do action, with []string) {
	holders := 0
	for _, t := range e.others {
		if t.HasCopy {
			holders++
			with = append(with, t.Node)
		}
	}
	whole := slices.IndexFunc(e.others, func(t testimony) bool { return t.HasCopy && t.Whole })
	switch {
	case e.logged:
		return replay, nil
	case whole >= 0:
		return fetch, []string{e.others[whole].Node}
	case e.replaying() != "":
		return wait, nil
	case e.replicas > 0 && holders >= e.replicas-1, len(e.others) >= e.nodes-1:
		return merge, with
	default:
		return wait, nil
	}
}

// replaying returns a node whose Raft log is worth the wait, or "".
func (e evidence) replaying() string {
	if i := slices.IndexFunc(e.others, func(t testimony) bool { return t.Replays }); i >= 0 && e.patient {
		return e.others[i].Node
	}
	return ""
}
