package generate

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file has the operations on message schedules that the random workload's clients (actors) pick from. The
// operations ignore errors, because every reply is recorded in the history and checked after the run.

// repeatingSuffix follows the stream name in the subject of the repeating schedule. One-time schedules use
// STREAM.at.*, and all schedules publish to STREAM.fired.*.
const repeatingSuffix = ".every.1"

// scheduleArea covers message schedules, with which the server publishes a stored message at a later time.
func scheduleArea() area {
	return area{
		features: []Feature{
			{Name: "schedules", Doc: "the server publishes messages later; clients replace some", Since: v212, Weight: 2},
			{Name: "schedule_repeats", Doc: "schedules repeat, and clients cancel schedules", Since: v214,
				Needs: []string{"schedules"}},
		},
		operations: []operation{
			{name: "schedule", feature: "schedules", weight: 12, do: onRandomStream(allowsSchedules, (*actor).schedule)},
			{name: "cancel schedule", feature: "schedule_repeats", weight: 2,
				do: onRandomStream(allowsSchedules, func(a *actor, ctx context.Context, s stream) {
					_ = a.cancelSchedule(ctx, s, s.Name+pickTarget(a, []string{".at.1", ".at.2", repeatingSuffix}))
				})},
		},
		setup: func(ctx context.Context, a *actor) error {
			if a.featureEnabled("schedules") {
				// Half of the streams have no limits and are reserved for schedules. The others have a random
				// configuration.
				s := a.privateStream("T")
				if a.oneIn(2) {
					s = stream{StreamConfig: a.randomConfigNamed(s.Name)}
				}
				s.Subjects = []string{s.Name + ".>"}
				s.AllowMsgSchedules = true
				a.createWithRetry(ctx, s)
			}
			return ctx.Err()
		},
		audit: auditSchedules,
	}
}

func allowsSchedules(s stream) bool { return s.AllowMsgSchedules }

// schedule publishes a schedule. Some schedules are already due, and some replace an earlier one on the same
// subject.
func (a *actor) schedule(ctx context.Context, s stream) {
	due := time.Now().Add(oneOf[time.Duration](a, -1000, 0, 50, 500, 2000, 4000) * time.Millisecond)
	// Half of the choices are fixed subjects, on which a schedule replaces the earlier one. The others are unique.
	subject := s.Name + ".at." + pickTarget(a, []string{"1", "2", a.uniqueID(), a.uniqueID()})
	when := "@at " + due.Format(time.RFC3339Nano)
	if a.featureEnabled("schedule_repeats") && a.oneIn(20) {
		subject, when = s.Name+repeatingSuffix, oneOf(a, "@every 1s", "* * * * * *")
	}
	m := &nats.Msg{Subject: subject, Data: a.payload(),
		Header: nats.Header{"Nats-Schedule": {when}, "Nats-Schedule-Target": {s.Name + ".fired." + oneOf(a, "1", "2")}}}
	_, _ = a.publish(ctx, m)
}

// cancelSchedule cancels the schedule on subject. That takes a publish to another subject of the stream, whose headers
// tell nats-server to purge the schedule.
func (a *actor) cancelSchedule(ctx context.Context, s stream, subject string) error {
	_, err := a.publish(ctx, &nats.Msg{Subject: s.Name + ".cancelled.1", Data: a.payload(),
		Header: nats.Header{"Nats-Schedule-Next": {"purge"}, "Nats-Scheduler": {subject}}})
	return err
}

// auditSchedules runs after the faults. It cancels the repeating schedules, waits for the one-time schedules to fire,
// and reads their streams.
func auditSchedules(ctx context.Context, a *actor) error {
	const timeout = 20 * time.Second
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, s := range a.allStreams() {
		if !allowsSchedules(s) {
			continue
		}
		if a.featureEnabled("schedule_repeats") {
			_ = a.retry(ctx, func() error { return a.cancelSchedule(ctx, s, s.Name+repeatingSuffix) })
		}
		for a.hasSchedules(ctx, s) && await.Sleep(waiting, time.Second) {
		}
		a.readNewest(ctx, s)
	}
	return nil
}

// hasSchedules reports whether s may still hold one-time schedules that have not fired.
func (a *actor) hasSchedules(ctx context.Context, s stream) bool {
	info, err := call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+s.Name,
		encode(map[string]string{"subjects_filter": s.Name + ".at.*"}))
	// After a timeout or a temporary rejection the answer is unknown, so keep waiting.
	return isTransient(err) || len(info.State.Subjects) > 0
}
