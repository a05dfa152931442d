package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the daemon postpone the runs of a repeating message schedule. A store marks a schedule as in flight
// when it is due. It clears the mark and sets the next time only when it stores the resulting message. A postponed run
// stores nothing, so the daemon does both in the store's place, through private fields of nats-server (layout.go).

// scheduleRetry is the longest time by which a run is postponed at once. Waiting for the next regular run would make a
// daily schedule lose a day because of a brief refusal.
const scheduleRetry = 5 * time.Second

// FilterRepeats makes the store ask allow before each run of a repeating schedule, and postpone the run for as long as
// allow returns false. allow gets the headers of the schedule. Call FilterRepeats after [Machine.OnTimerMessages],
// which would replace the filter.
func (m Machine) FilterRepeats(allow func(scheduleHeader []byte) bool) {
	store := m.Store()
	s := fieldsOf(store)
	s.lock.Lock()
	defer s.lock.Unlock()
	publish := *s.onPublish
	if publish == nil {
		return // the stream is closing
	}
	*s.onPublish = func(p *inMsg) {
		// Only the messages of a repeating schedule have a time in this header.
		next, err := time.Parse(time.RFC3339Nano, Header(*inHeader.of(p), server.JSScheduleNext))
		if err != nil {
			publish(p)
			return
		}
		// The message lacks the schedule's headers. If the schedule is gone or unreadable, its owner is unknown.
		seq := *inSeq.of(p)
		if schedule, err := ReadIfPresent(store.LoadMsg(seq, nil)); err == nil && schedule != nil && allow(schedule.Header) {
			publish(p)
			return
		}
		postponeSchedule(store, seq, min(next.UnixNano(), time.Now().Add(scheduleRetry).UnixNano()))
	}
}

// postponeSchedule mirrors the server's MsgScheduling.update. The store resets its timer after the present run.
func postponeSchedule(store server.StreamStore, seq uint64, untilUnixNano int64) {
	lock := fieldsOf(store).lock
	lock.Lock()
	defer lock.Unlock()
	schedules := schedulesOf(store)
	if schedules == nil {
		return
	}
	subject, ok := (*schedulesBySeq.of(schedules))[seq]
	schedule := (*schedulesBySubject.of(schedules))[subject]
	if !ok || schedule == nil {
		return // removed or replaced meanwhile
	}
	wheel, due := *schedulesDue.of(schedules), scheduleTime.of(schedule)
	_ = wheel.Remove(seq, *due) // fails only if there is nothing to remove
	*due = untilUnixNano
	_ = wheel.Add(seq, *due) // never fails
	delete(*schedulesInFlight.of(schedules), subject)
}

// schedulesOf returns nil unless the stream allows schedules. The caller must hold the store's lock.
func schedulesOf(store server.StreamStore) *server.MsgScheduling {
	if store.Type() == server.FileStorage {
		return *filesSchedules.of(pointerIn[fileStore](store))
	}
	return *memorySchedules.of(pointerIn[memStore](store))
}
