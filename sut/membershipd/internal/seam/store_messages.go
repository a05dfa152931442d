package seam

import (
	"errors"
	"strings"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the daemon read a stored message, whose fields nats-server does not export, and work out what the
// server does about that message: when it expires, and which earlier messages it replaces. The code that replays or
// recovers a stream needs this to repeat the server's removals.

// Message is server.StoreMsg with exported fields. It must keep that type's memory layout.
type Message struct {
	Subject      string
	Header, Body []byte
	whole        []byte // the buffer that holds both Header and Body
	Seq          uint64
	Time         int64 // Unix nanoseconds
}

// Read converts the results of a store's load method, without copying: Read(store.LoadMsg(seq, nil)).
func Read(m *server.StoreMsg, err error) (*Message, error) {
	return (*Message)(unsafe.Pointer(m)), err
}

// ReadIfPresent is like [Read], but returns nil and no error if the store does not have the message.
func ReadIfPresent(m *server.StoreMsg, err error) (*Message, error) {
	if IsAbsent(err) {
		return nil, nil
	}
	return Read(m, err)
}

// IsAbsent reports whether err is a store's way of saying that it has no such message.
func IsAbsent(err error) bool {
	return errors.Is(err, server.ErrStoreEOF) || errors.Is(err, server.ErrStoreMsgNotFound) ||
		errors.Is(err, errDeletedMsg)
}

// TTL returns the message's own TTL. It is 0 if there is none, and negative if the header says "never".
func (m *Message) TTL() time.Duration {
	seconds, _ := getMessageTTL(m.Header) // 0 if the header is malformed
	return time.Duration(seconds) * time.Second
}

// Lifetime returns the age at which the message expires, given its TTL and the stream's max_age. It is zero or negative
// if the message never expires.
func (m *Message) Lifetime(cfg *server.StreamConfig) time.Duration {
	ttl := m.TTL()
	// A negative TTL ("never") passes both tests below, and so overrides max_age.
	ttlIgnored := ttl > 0 && !cfg.AllowMsgTTL
	maxAgeFirst := cfg.MaxAge > 0 && cfg.MaxAge < ttl
	if ttl == 0 || ttlIgnored || maxAgeFirst {
		return cfg.MaxAge
	}
	return ttl
}

// Expired reports whether the message's lifetime has passed. It returns false if m is nil.
func (m *Message) Expired(cfg *server.StreamConfig, now time.Time) bool {
	if m == nil {
		return false
	}
	life := m.Lifetime(cfg)
	return life > 0 && now.Sub(time.Unix(0, m.Time)) >= life
}

// RollUp removes the earlier messages that m replaces as a roll-up, and the schedule that m ends, if any. It does
// nothing unless the stream allows roll-ups and purges.
//
// It mirrors the server's processJetStreamMsgWithRollup, which purges right after it has stored m. RollUp may run
// later, so it purges only below m's sequence.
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
	// A message from a schedule that fires only once names the schedule's subject, and asks for it to be purged.
	schedule := Header(m.Header, server.JSScheduler)
	ends := Header(m.Header, server.JSScheduleNext) == server.JSScheduleNextPurge
	if err == nil && ends && schedule != "" {
		_, err = store.PurgeEx(schedule, m.Seq, 0)
	}
	return err
}

// Header returns the value of the named header as the server parses it, or "" if there is none.
func Header(block []byte, name string) string { return string(sliceHeader(name, block)) }
