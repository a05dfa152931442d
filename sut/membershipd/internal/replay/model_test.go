package replay_test

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// A model is the simplest account of what a stream must contain: a list of messages, and the limits that trim it.
type model struct {
	messages []modelMessage // in order
	lastSeq  uint64
	limits   limits
}

type modelMessage struct {
	seq     uint64
	subject string
	hasTTL  bool
}

// limits are the settings that the property test changes. Zero means no limit.
type limits struct{ msgs, perSubject int }

func (l limits) applyTo(cfg *server.StreamConfig) {
	cfg.MaxMsgs, cfg.MaxMsgsPer = int64(l.msgs), int64(l.perSubject)
}

func (m *model) publish(subject string, hasTTL bool) {
	m.lastSeq++
	m.messages = append(m.messages, modelMessage{seq: m.lastSeq, subject: subject, hasTTL: hasTTL})
	m.trimSubjects()
	m.trimStream()
}

// setLimits applies the limits in the order that nats-server uses for a configuration update.
func (m *model) setLimits(l limits) {
	m.limits = l
	m.trimStream()
	m.trimSubjects()
}

func (m *model) trimStream() {
	if excess := len(m.messages) - m.limits.msgs; m.limits.msgs > 0 && excess > 0 {
		m.messages = m.messages[excess:]
	}
}

func (m *model) trimSubjects() {
	if m.limits.perSubject == 0 {
		return
	}
	remaining := map[string]int{}
	for _, msg := range m.messages {
		remaining[msg.subject]++
	}
	m.remove(func(msg modelMessage) bool {
		remaining[msg.subject]--
		return remaining[msg.subject] >= m.limits.perSubject
	})
}

// purge removes a subject's messages, except for the last keep.
func (m *model) purge(subject string, keep int) {
	remaining := 0
	for _, msg := range m.messages {
		if msg.subject == subject {
			remaining++
		}
	}
	m.remove(func(msg modelMessage) bool {
		if msg.subject != subject {
			return false
		}
		remaining--
		return remaining >= keep
	})
}

// remove asks about each message once, oldest first.
func (m *model) remove(matches func(modelMessage) bool) {
	var kept []modelMessage
	for _, msg := range m.messages {
		if !matches(msg) {
			kept = append(kept, msg)
		}
	}
	m.messages = kept
}

func (m *model) expire() { m.remove(func(msg modelMessage) bool { return msg.hasTTL }) }

func (m *model) sequences() (live []uint64) {
	for _, msg := range m.messages {
		live = append(live, msg.seq)
	}
	return live
}

// differences lists the messages that a store has although they were removed, and the messages that it has lost.
func (m *model) differences(stored []uint64) (resurrected, lost []uint64) {
	want := m.sequences()
	resurrected = slices.DeleteFunc(slices.Clone(stored), func(seq uint64) bool { return slices.Contains(want, seq) })
	lost = slices.DeleteFunc(want, func(seq uint64) bool { return slices.Contains(stored, seq) })
	return resurrected, lost
}
