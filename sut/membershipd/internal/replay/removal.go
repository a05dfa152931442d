package replay

import (
	"cmp"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A removal is bound to the messages that the stream had at its time. So it can be repeated on any later
// state. One of its pointers is set.
type removal struct {
	upTo     uint64
	purge    *seam.Purge
	delete   *server.JSApiMsgDeleteRequest
	snapshot *server.StreamReplicatedState // what it lacks
}

func (r removal) keeps() bool { return r.purge != nil && r.purge.Request.Keep > 0 }

func (r removal) repeat(store server.StreamStore) (err error) {
	switch {
	case r.snapshot != nil:
		var state server.StreamState
		if store.FastState(&state); r.snapshot.FirstSeq > state.FirstSeq {
			_, err = store.Compact(r.snapshot.FirstSeq)
		}
		return cmp.Or(err, store.SyncDeleted(r.snapshot.Deleted))
	case r.purge != nil:
		return r.repeatPurge(store)
	case r.delete.Seq > r.upTo: // it was refused
	case r.delete.NoErase:
		_, err = store.RemoveMsg(r.delete.Seq)
	default:
		_, err = store.EraseMsg(r.delete.Seq)
	}
	return ignoreAbsent(err)
}

func (r removal) repeatPurge(store server.StreamStore) error {
	request, before := r.purge.Request, r.upTo+1
	if request.Keep == 0 {
		before = min(before, cmp.Or(request.Sequence, r.purge.LastSeq+1))
	}
	filter := cmp.Or(request.Subject, ">")
	for kept := uint64(0); kept < request.Keep && before > 1; kept++ {
		_, seq, err := store.LoadPrevMsg(filter, strings.ContainsAny(filter, "*>"), before-1, nil)
		if err != nil {
			return ignoreAbsent(err)
		}
		before = seq
	}
	_, err := store.PurgeEx(request.Subject, before, 0)
	return err
}

// repeatAll removes what the store's last message replaces, and repeats removals in order.
func repeatAll(store server.StreamStore, cfg server.StreamConfig, last uint64, removals []removal) error {
	msg, err := load(store, last)
	if msg != nil {
		err = msg.RollUp(store, cfg)
	}
	for _, r := range removals {
		if err == nil && (r.purge == nil || !cfg.Sealed) { // a purge may have come after the seal
			err = r.repeat(store)
		}
	}
	return err
}

func isUnfiltered(subject string) bool { return subject == "" || subject == ">" }
