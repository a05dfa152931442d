package groupcommit

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	maxEvictions = 64 // that one publish of a group may cause
	ttlDigits    = 10 // the server may raise the TTL in a header to that of delete markers
)

// suits reports whether a stream syncs each write, and the effect of each can be known beforehand.
func suits(m seam.Machine) bool {
	switch c := m.Config(); {
	case c.Replicas > 1, c.Storage != server.FileStorage:
		return false
	case c.Mirror != nil, len(c.Sources) > 0: // other goroutines store these, and keep their positions in other files
		return false
	case c.Retention == server.InterestPolicy: // the end of a consumer removes messages, and waits for no lock
		return false
	case c.SubjectTransform != nil, c.AllowMsgCounter, c.AllowMsgSchedules: // the server rewrites the message
		return false
	}
	store := m.Store()
	return store != nil && m.Node() == nil && seam.OpenAppender(store).SyncsEachWrite()
}

// changeOfPublish returns the most that a publish can do. The server may also refuse it.
func changeOfPublish(store server.StreamStore, c *server.StreamConfig, p seam.Taken) (_ seam.Change, known bool) {
	if seam.Header(p.Header, server.JSMsgRollup) != "" {
		return seam.Change{}, false
	}
	size := seam.RecordSize(p.Subject, p.Header, p.Body)
	if c.SubjectDeleteMarkerTTL > 0 {
		size += ttlDigits
	}
	replaced, known := evictedInSubject(store, c, p.Subject)
	if !known {
		return seam.Change{}, false
	}
	removes, known := withOldest(replaced, store, c, size)
	return seam.Change{Stores: true, Appends: size + seam.TombstoneSize*uint64(len(removes)), Removes: removes}, known
}

func changeOfAck(store server.StreamStore, job uint64) (_ seam.Change, known bool) {
	m, err := seam.Read(store.LoadMsg(job, nil))
	if err != nil {
		return seam.Change{}, seam.IsAbsent(err)
	}
	return seam.Change{Appends: seam.TombstoneSize, Removes: []seam.Removal{removalOf(m)}}, true
}

// evictedInSubject returns what max_msgs_per_subject removes for one more message.
func evictedInSubject(store server.StreamStore, c *server.StreamConfig, subject string) (_ []seam.Removal, known bool) {
	if c.MaxMsgsPer <= 0 {
		return nil, true
	}
	switch has, limit := store.SubjectsTotals(subject)[subject], uint64(c.MaxMsgsPer); {
	case has < limit:
		return nil, true
	case has > limit, !server.IsValidLiteralSubject(subject):
		return nil, false
	}
	first, _, err := store.LoadNextMsg(subject, false, 0, nil)
	m, err := seam.Read(first, err)
	if err != nil {
		return nil, false
	}
	return []seam.Removal{removalOf(m)}, true
}

// withOldest adds what max_msgs and max_bytes then remove for a message of that size.
func withOldest(removes []seam.Removal, store server.StreamStore, c *server.StreamConfig,
	size uint64) (_ []seam.Removal, known bool) {
	if c.Discard != server.DiscardOld || max(c.MaxMsgs, c.MaxBytes) <= 0 {
		return removes, true
	}
	var state server.StreamState
	store.FastState(&state)
	msgs, bytes := state.Msgs+1, state.Bytes+size
	for _, r := range removes {
		msgs, bytes = msgs-1, bytes-r.Size
	}
	for next := state.FirstSeq; exceeds(msgs, c.MaxMsgs) || exceeds(bytes, c.MaxBytes); {
		oldest, _, err := store.LoadNextMsg(">", true, next, nil)
		m, err := seam.Read(oldest, err)
		if err != nil || len(removes) == maxEvictions {
			return nil, false
		}
		if r := removalOf(m); !slices.Contains(removes, r) {
			r.Oldest = true
			removes, msgs, bytes = append(removes, r), msgs-1, bytes-r.Size
		}
		next = m.Seq + 1
	}
	return removes, true
}

func exceeds(amount uint64, limit int64) bool { return limit > 0 && amount > uint64(limit) }

func removalOf(m *seam.Message) seam.Removal {
	return seam.Removal{Seq: m.Seq, Size: seam.RecordSize(m.Subject, m.Header, m.Body)}
}
