package seam

import (
	"errors"
	"reflect"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

type queuedLayout struct {
	bySeq offset[map[uint64]unsafe.Pointer]
	reply offset[string]
}

var findQueuedLayout = sync.OnceValues(func() (queuedLayout, error) {
	var errs []error
	c := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("streams").follow("consumers")
	bySeq := c.field("pendingDeliveries", func(t reflect.Type) bool {
		return t.Kind() == reflect.Map && t.Key() == reflect.TypeFor[uint64]() && t.Elem().Kind() == reflect.Pointer
	})
	return queuedLayout{offset[map[uint64]unsafe.Pointer](bySeq.Offset),
		find[string](c.follow("pendingDeliveries"), "reply")}, errors.Join(errs...)
})

// SendCommitted has a replicated consumer send a redelivery only when its own entry is committed. The server sends
// it with any earlier entry about that message, so the next leader could use its consumer sequence again. Call it
// before each term.
func (l Ledger) SendCommitted() error {
	at, err := findQueuedLayout()
	if err != nil || *l.at.node.of(l.c) == nil || l.Config().AckPolicy == server.AckNone {
		return err
	}
	if store, ok := l.Store().(*committedStore); ok {
		clear(store.early)
		return nil
	}
	*l.at.store.of(l.c) = &committedStore{ConsumerStore: l.Store(), queued: at.bySeq.of(l.c), reply: at.reply,
		early: map[server.SequencePair]unsafe.Pointer{}}
	return nil
}

// committedStore hears of each entry just before the server sends what it has queued for that message. The
// consumer's lock guards it.
type committedStore struct {
	server.ConsumerStore

	queued *map[uint64]unsafe.Pointer // the server's; nil after it has dropped them
	reply  offset[string]
	early  map[server.SequencePair]unsafe.Pointer // taken out of there, until their entries come
}

// UpdateDelivered implements server.ConsumerStore.
func (s *committedStore) UpdateDelivered(delivery, seq, count uint64, at int64) error {
	queued := *s.queued
	if queued == nil {
		clear(s.early)
	}
	if msg := queued[seq]; msg != nil {
		if _, own, _, _, _ := ackReplyInfo(*s.reply.of(msg)); own > delivery {
			s.early[server.SequencePair{Consumer: own, Stream: seq}] = msg
			delete(queued, seq)
		}
	}
	if key := (server.SequencePair{Consumer: delivery, Stream: seq}); s.early[key] != nil {
		queued[seq] = s.early[key]
		delete(s.early, key)
	}
	return s.ConsumerStore.UpdateDelivered(delivery, seq, count, at)
}
