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

// shortestLife is the least max_age, which is less than the least TTL.
const shortestLife = 100 * time.Millisecond

// An expirer lets the messages of a replay or a catch-up expire by the timestamps of the log. A message that
// stayed longer than in its time would evict a live one. One that went sooner would leave an evicted one.
type expirer struct {
	set     *workaround.Set
	overdue []expiry // by the node's clock; the earliest first
	log     seam.Lookahead
	reached uint64 // the last sequence that the start does not apply again

	state server.StreamState // of stored, which would allocate one for each message
}

type expiry struct {
	seq uint64
	at  int64
}

func byTime(a, b expiry) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.seq, b.seq)) }

func (e *expirer) on() bool { return e.set.On(workaround.ReplayExpiry) }

// resume takes over the overdue messages of a store, whose timer may fire only after the replay.
func (e *expirer) resume(m seam.Machine, files *seam.Appender, replayed []step, reached uint64) error {
	if !e.on() || !absence.ExpiresUnlogged(m.Config()) {
		return nil
	}
	e.reached = reached
	e.collect(files)
	var next int64
	for _, s := range replayed {
		if s.last > reached || slices.ContainsFunc(s.removals, removal.keeps) {
			next = cmp.Or(s.time, time.Now().UnixNano())
			break
		}
	}
	return e.expire(m.Store(), m.Config(), next)
}

// begin takes over from a timer that is held, just before the stream applies its log.
func (e *expirer) begin(m seam.Machine, files *seam.Appender) error {
	node := m.Group()
	if !e.on() || node == nil || !absence.ExpiresUnlogged(m.Config()) || !evicts(m.Config()) {
		return nil
	}
	e.collect(files)
	next, err := seam.FirstTime(node, e.reached)
	return cmp.Or(err, e.expire(m.Store(), m.Config(), next))
}

func (e *expirer) collect(files *seam.Appender) {
	e.overdue = nil
	files.Overdue(func(seq uint64, at int64) { e.overdue = append(e.overdue, expiry{seq, at}) })
	slices.SortFunc(e.overdue, byTime)
}

// stored follows each new message.
func (e *expirer) stored(m seam.Machine, store server.StreamStore, seq uint64) error {
	state := &e.state
	store.FastState(state)
	age := time.Since(state.LastTime)
	if age < shortestLife && len(e.overdue) == 0 {
		return nil
	}
	cfg := m.Config()
	if cfg.MaxAge > 0 && seq == state.FirstSeq {
		e.set.Count(workaround.ReplayExpiry)
		seam.ExpireSoon(store) // the server would count from now
	}
	if !absence.ExpiresUnlogged(cfg) {
		e.overdue = nil
		return nil
	}
	msg, err := load(store, seq)
	if msg.Expired(&cfg, time.Now()) {
		x := expiry{seq, msg.Time + int64(msg.Lifetime(&cfg))}
		i, _ := slices.BinarySearchFunc(e.overdue, x, byTime)
		e.overdue = slices.Insert(e.overdue, i, x)
		err = msg.RollUp(store, cfg) // once it is gone, the server would keep the message before it
	}
	next := time.Now().UnixNano()
	if err == nil && len(e.overdue) > 0 && cfg.Mirror == nil { // a mirror has the timestamps of its origin
		next, err = e.log.NextTime(m, seq)
	}
	return cmp.Or(err, e.expire(store, cfg, next))
}

func (e *expirer) expire(store server.StreamStore, cfg server.StreamConfig, upTo int64) (err error) {
	for ; err == nil && len(e.overdue) > 0 && e.overdue[0].at <= upTo; e.overdue = e.overdue[1:] {
		var msg *seam.Message
		msg, err = load(store, e.overdue[0].seq)
		if msg.Expired(&cfg, time.Now()) { // an edit or a healing may have come
			e.set.Count(workaround.ReplayExpiry)
			_, err = store.RemoveMsg(msg.Seq)
		}
	}
	return ignoreAbsent(err)
}

func evicts(cfg server.StreamConfig) bool {
	return cfg.MaxMsgs > 0 || cfg.MaxBytes > 0 || cfg.MaxMsgsPer > 0
}

// load returns nil for a message that the store does not have.
func load(store server.StreamStore, seq uint64) (*seam.Message, error) {
	return seam.ReadIfPresent(store.LoadMsg(seq, nil))
}

func ignoreAbsent(err error) error {
	if seam.IsAbsent(err) {
		return nil
	}
	return err
}
