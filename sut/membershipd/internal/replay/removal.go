package replay

import (
	"cmp"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file repeats the removals in a Raft log on a stream's store. A crash can undo a removal that the store had
// already applied, so startup repeats them before it lets the server skip their entries (skip.go). A roll-up is a
// message that replaces the earlier messages of its subject or of the whole stream.

// A removal is a purge, a message deletion or a snapshot from the Raft log. It applies only to the messages
// that the stream had at the time, so it can be repeated on any later state of the store. Exactly one of its
// pointers is set.
type removal struct {
	upTo     uint64 // the stream's last sequence at the time of the removal
	purge    *seam.Purge
	delete   *server.JSApiMsgDeleteRequest
	snapshot *server.StreamReplicatedState // removes the messages that the snapshot shows as deleted
}

func (r removal) isPurgeWithKeep() bool { return r.purge != nil && r.purge.Request.Keep > 0 }

// reapply applies the removal again. Messages that are already gone are not an error.
func (r removal) reapply(store server.StreamStore) (err error) {
	switch {
	case r.snapshot != nil:
		var state server.StreamState
		if store.FastState(&state); r.snapshot.FirstSeq > state.FirstSeq {
			_, err = store.Compact(r.snapshot.FirstSeq)
		}
		deleteErr := store.SyncDeleted(r.snapshot.Deleted) // even if Compact failed
		if err != nil {
			return err
		}
		return deleteErr
	case r.purge != nil:
		return r.repeatPurge(store)
	case r.delete.Seq > r.upTo: // the message did not exist yet, so the deletion was refused
	case r.delete.NoErase:
		_, err = store.RemoveMsg(r.delete.Seq)
	default:
		_, err = store.EraseMsg(r.delete.Seq)
	}
	return ignoreAbsent(err)
}

// repeatPurge turns the purge into a purge below a fixed sequence. A purge that keeps N messages must keep the
// newest N as of r.upTo, not the newest N that the store has now.
func (r removal) repeatPurge(store server.StreamStore) error {
	request := r.purge.Request
	before := r.upTo + 1 // the purge removes the matching messages below this sequence
	if request.Keep == 0 {
		// A request without a sequence purges up to the stream's last sequence from when the leader got the request.
		before = min(before, cmp.Or(request.Sequence, r.purge.LastSeq+1))
	}
	filter := cmp.Or(request.Subject, ">")
	// Walk backwards over the messages to keep. If there are fewer than Keep, nothing is purged.
	for kept := uint64(0); kept < request.Keep && before > 1; kept++ {
		hasWildcard := strings.ContainsAny(filter, "*>")
		_, seq, err := store.LoadPrevMsg(filter, hasWildcard, before-1, nil)
		if err != nil {
			return ignoreAbsent(err)
		}
		before = seq
	}
	const keep = 0 // before already accounts for request.Keep
	_, err := store.PurgeEx(request.Subject, before, keep)
	return err
}

// repeatRemovals repeats the roll-up of the message with the sequence rollupSeq, if that message is a roll-up,
// and then the removals in order.
func repeatRemovals(store server.StreamStore, cfg server.StreamConfig, rollupSeq uint64, removals []removal) error {
	msg, err := loadMsg(store, rollupSeq)
	if msg != nil {
		err = msg.RollUp(store, cfg)
	}
	for _, r := range removals {
		// A sealed stream refuses purges, and this purge may have come after the stream was sealed.
		if err == nil && (r.purge == nil || !cfg.Sealed) {
			err = r.reapply(store)
		}
	}
	return err
}

func isUnfiltered(subject string) bool { return subject == "" || subject == ">" }
