package replay

import (
	"cmp"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file expires messages by the Raft log's timestamps during a replay or a catch-up.
//
// Such a replica applies entries long after they were written, and expiry by TTL is not in the log. The moment
// of expiry matters, because a message counts against the limits while it exists. For example, a stream with
// max_msgs 2 holds A, and B with a TTL. If B expired before C was published, A survived; otherwise C evicted A.
// A replica that expires B too late loses A, and a replica that expires B too early keeps an evicted message.
//
// So a message that is overdue by the node's clock is removed just before the first message whose timestamp is
// at or after its expiry time.
//
// A logStep is one Raft entry with the sequences and removals that result from it (tail.go). Package seam exposes the
// server's internals: a Machine is the stream's replica, and an Appender its file store.

// minLifetime is the smallest max_age that the server allows, which is also below the smallest TTL. A younger
// message cannot have expired.
const minLifetime = 100 * time.Millisecond

// An expirer removes one replica's overdue messages at the right points of a replay or a catch-up.
type expirer struct {
	workarounds    *workaround.Set
	overdue        []expiry       // expired by the node's clock but not yet removed; earliest first
	lookahead      seam.Lookahead // reads the timestamps of the entries that are not applied yet
	replayAfterSeq uint64         // the replay at startup stores the messages after this sequence

	state server.StreamState // reused by onStored, to avoid an allocation per message
}

type expiry struct {
	seq uint64
	at  int64 // Unix nanoseconds
}

func byTime(a, b expiry) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.seq, b.seq)) }

func (e *expirer) enabled() bool { return e.workarounds.On(workaround.ReplayExpiry) }

// prepareReplay collects a store's overdue messages at startup, because the store's timer may not fire until
// after the replay. It removes the messages that expired before the first replayed step that adds a message or
// purges with keep.
func (e *expirer) prepareReplay(replica seam.Machine, appender *seam.Appender, replayed []logStep,
	replayAfterSeq uint64) error {
	// Only per-message TTLs without delete markers remove messages without an entry in the log.
	if !e.enabled() || !absence.ExpiresUnlogged(replica.Config()) {
		return nil
	}
	e.replayAfterSeq = replayAfterSeq
	e.collectOverdue(appender)
	var nextTime int64 // stays 0, so that nothing expires yet, if there is no such step
	for _, s := range replayed {
		// A purge with keep leaves the newest N messages, so its result also depends on what has expired.
		if s.lastSeq > replayAfterSeq || slices.ContainsFunc(s.removals, removal.isPurgeWithKeep) {
			nextTime = cmp.Or(s.timestamp, time.Now().UnixNano()) // now, if the step has published nothing
			break
		}
	}
	return e.expire(replica.Store(), replica.Config(), nextTime)
}

// prepareApply is like prepareReplay for a replica whose expiry timer is suspended, and which is about to apply
// its log.
func (e *expirer) prepareApply(replica seam.Machine, appender *seam.Appender) error {
	node := replica.Group()
	if !e.enabled() || node == nil || !absence.ExpiresUnlogged(replica.Config()) || !hasEvictionLimit(replica.Config()) {
		return nil
	}
	e.collectOverdue(appender)
	nextTime, err := seam.FirstTime(node, e.replayAfterSeq)
	expireErr := e.expire(replica.Store(), replica.Config(), nextTime) // even if the log could not be read
	if err != nil {
		return err
	}
	return expireErr
}

func (e *expirer) collectOverdue(appender *seam.Appender) {
	e.overdue = nil
	appender.Overdue(func(seq uint64, at int64) { e.overdue = append(e.overdue, expiry{seq: seq, at: at}) })
	slices.SortFunc(e.overdue, byTime)
}

// onStored is called for each new message. It queues the message if it is already overdue, and removes the
// overdue messages that expired before the log's next message.
func (e *expirer) onStored(replica seam.Machine, store server.StreamStore, seq uint64) error {
	state := &e.state
	store.FastState(state)
	age := time.Since(state.LastTime)
	// The common case: the replica is current, and nothing is overdue.
	if age < minLifetime && len(e.overdue) == 0 {
		return nil
	}
	cfg := replica.Config()
	if cfg.MaxAge > 0 && seq == state.FirstSeq {
		e.workarounds.Count(workaround.ReplayExpiry)
		seam.ExpireSoon(store) // the server's timer would count max_age from now
	}
	if !absence.ExpiresUnlogged(cfg) {
		e.overdue = nil
		return nil
	}
	msg, err := loadMsg(store, seq)
	if msg.Expired(&cfg, time.Now()) { // false for the nil message after an error
		x := expiry{seq: seq, at: msg.Time + int64(msg.Lifetime(&cfg))}
		i, _ := slices.BinarySearchFunc(e.overdue, x, byTime)
		e.overdue = slices.Insert(e.overdue, i, x)
		// Apply a roll-up now. Once this message is gone, the server would keep the message that it replaces.
		err = msg.RollUp(store, cfg)
	}
	nextTime := time.Now().UnixNano()
	if err == nil && len(e.overdue) > 0 && cfg.Mirror == nil { // a mirror has the timestamps of its origin
		nextTime, err = e.lookahead.NextTime(replica, seq)
	}
	expireErr := e.expire(store, cfg, nextTime) // even after an error
	if err != nil {
		return err
	}
	return expireErr
}

// expire removes the overdue messages whose expiry time is at or before upTo, in Unix nanoseconds.
func (e *expirer) expire(store server.StreamStore, cfg server.StreamConfig, upTo int64) (err error) {
	for ; err == nil && len(e.overdue) > 0 && e.overdue[0].at <= upTo; e.overdue = e.overdue[1:] {
		var msg *seam.Message
		msg, err = loadMsg(store, e.overdue[0].seq)
		if msg.Expired(&cfg, time.Now()) { // a configuration update or a resync may have intervened
			e.workarounds.Count(workaround.ReplayExpiry)
			_, err = store.RemoveMsg(msg.Seq)
		}
	}
	return ignoreAbsent(err)
}

// hasEvictionLimit reports whether a new message can evict another. Without that, the moment of expiry does not affect
// what a publish removes.
func hasEvictionLimit(cfg server.StreamConfig) bool {
	return cfg.MaxMsgs > 0 || cfg.MaxBytes > 0 || cfg.MaxMsgsPer > 0
}

// loadMsg returns a stored message, or nil and no error if the store does not have it.
func loadMsg(store server.StreamStore, seq uint64) (*seam.Message, error) {
	return seam.ReadIfPresent(store.LoadMsg(seq, nil))
}

func ignoreAbsent(err error) error {
	if seam.IsAbsent(err) {
		return nil
	}
	return err
}
