package seam

import (
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/thw"
)

// DerivedFiles are the files in a stream's directory that a start trusts in place of reading the messages.
var DerivedFiles = []string{"msgs/index.db", "msgs/thw.db", "msgs/sched.db", "sources.db"}

// dropMessages empties a stream. The server itself resets only the index of subjects and the duplicate window.
func (m Member) dropMessages(to *server.StreamReplicatedState) error {
	if err := cutStreamTo(m.stream, to); err != nil {
		return err
	}
	dropDeadlines(m.Store())
	m.Rederive()
	return nil
}

// dropDeadlines takes an empty store. Its TTLs and schedules would hit the next messages with those sequences.
func dropDeadlines(store server.StreamStore) {
	lock := fieldsOf(store).lock
	lock.Lock()
	defer lock.Unlock()
	var ttls *thw.HashWheel
	var schedules *server.MsgScheduling
	if store.Type() == server.FileStorage {
		files := pointerIn[fileStore](store)
		ttls, schedules = *filesTTLs.of(files), *filesSchedules.of(files)
	} else {
		memory := pointerIn[memStore](store)
		ttls, schedules = *memoryTTLs.of(memory), *memorySchedules.of(memory)
	}
	if ttls != nil {
		*ttls = *thw.NewHashWheel()
	}
	if schedules != nil {
		*schedulesDue.of(schedules) = thw.NewHashWheel()
		clear(*schedulesBySubject.of(schedules))
		clear(*schedulesBySeq.of(schedules))
	}
}

// Rederive drops what the server has concluded from a member's former state. Above all, a consumer's check floor
// passes missing messages and never falls. An interest stream would remove these messages when they are back.
func (m Member) Rederive() {
	streamLock.of(m.stream).Lock()
	clear(*streamPreAcks.of(m.stream)) // the leader proposes these removals too
	streamLock.of(m.stream).Unlock()
	reset := func(l Ledger) {
		*l.CheckFloor() = 0
		if l.Term() != 0 {
			l.Recount()
		}
	}
	if m.consumer != nil {
		Ledger{m.consumer}.Locked(reset)
	} else {
		m.Machine().Ledgers().All(reset)
	}
}
