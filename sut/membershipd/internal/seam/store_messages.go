package seam

import (
	"errors"
	"strings"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Message is a server.StoreMsg.
type Message struct {
	Subject      string
	Header, Body []byte
	whole        []byte
	Seq          uint64
	Time         int64
}

// Read opens what a store has loaded, and passes its error on.
func Read(m *server.StoreMsg, err error) (*Message, error) {
	return (*Message)(unsafe.Pointer(m)), err
}

// ReadIfPresent is like [Read], but returns nil for a message that the store does not have.
func ReadIfPresent(m *server.StoreMsg, err error) (*Message, error) {
	if IsAbsent(err) {
		return nil, nil
	}
	return Read(m, err)
}

// IsAbsent reports whether a store says that it has no such message.
func IsAbsent(err error) bool {
	return errors.Is(err, server.ErrStoreEOF) || errors.Is(err, server.ErrStoreMsgNotFound) || errors.Is(err, errDeleted)
}

// TTL is 0 for none, and negative for "never".
func (m *Message) TTL() time.Duration {
	seconds, _ := getMessageTTL(m.Header) // 0 for a malformed one
	return time.Duration(seconds) * time.Second
}

// Lifetime is not positive for a message that never expires.
func (m *Message) Lifetime(cfg *server.StreamConfig) time.Duration {
	ttl := m.TTL()
	ttlIgnored := ttl > 0 && !cfg.AllowMsgTTL
	maxAgeFirst := cfg.MaxAge > 0 && cfg.MaxAge < ttl
	if ttl == 0 || ttlIgnored || maxAgeFirst {
		return cfg.MaxAge
	}
	return ttl
}

// Expired reports whether the lifetime has passed. It is false for nil.
func (m *Message) Expired(cfg *server.StreamConfig, now time.Time) bool {
	if m == nil {
		return false
	}
	life := m.Lifetime(cfg)
	return life > 0 && now.Sub(time.Unix(0, m.Time)) >= life
}

// RollUp removes the earlier messages that this one replaces, and the schedule that it ends.
func (m *Message) RollUp(store server.StreamStore, cfg server.StreamConfig) (err error) {
	if !cfg.AllowRollup || cfg.DenyPurge {
		return nil
	}
	switch strings.ToLower(Header(m.Header, server.JSMsgRollup)) {
	case server.JSMsgRollupSubject:
		_, err = store.PurgeEx(m.Subject, m.Seq, 0)
	case server.JSMsgRollupAll:
		_, err = store.Compact(m.Seq)
	}
	schedule := Header(m.Header, server.JSScheduler)
	ends := Header(m.Header, server.JSScheduleNext) == server.JSScheduleNextPurge
	if err == nil && ends && schedule != "" {
		_, err = store.PurgeEx(schedule, m.Seq, 0)
	}
	return err
}

// Header returns a header's value as the server sees it; "" for none.
func Header(block []byte, name string) string { return string(sliceHeader(name, block)) }
