package generate

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/await"
)

// Below the name of a stream, schedules have the subjects at.* and every.1. They fire to fired.*.
const repeating = ".every.1"

func scheduleArea() area {
	return area{
		features: []Feature{
			{Name: "schedules", Doc: "the server publishes messages later; clients replace some", Since: v212, Weight: 2},
			{Name: "schedule_repeats", Doc: "schedules repeat, and clients cancel schedules", Since: v214,
				Needs: []string{"schedules"}},
		},
		operations: []operation{
			{"schedule", "schedules", 12, onStream(schedules, (*actor).schedule)},
			{"cancel schedule", "schedule_repeats", 2, onStream(schedules, func(a *actor, ctx context.Context, s stream) {
				_ = a.cancelSchedule(ctx, s, s.Name+choose(a, []string{".at.1", ".at.2", repeating}))
			})},
		},
		setup: func(ctx context.Context, a *actor) error {
			if a.on("schedules") {
				s := a.ownStream("T")
				if a.oneIn(2) {
					s = stream{StreamConfig: a.drawNamed(s.Name)}
				}
				s.Subjects, s.AllowMsgSchedules = []string{s.Name + ".>"}, true
				a.establish(ctx, s)
			}
			return ctx.Err()
		},
		audit: auditSchedules,
	}
}

func schedules(s stream) bool { return s.AllowMsgSchedules }

func (a *actor) schedule(ctx context.Context, s stream) {
	due := time.Now().Add(among[time.Duration](a, -1000, 0, 50, 500, 2000, 4000) * time.Millisecond)
	subject, when := s.Name+".at."+choose(a, []string{"1", "2", a.id(), a.id()}), "@at "+due.Format(time.RFC3339Nano)
	if a.on("schedule_repeats") && a.oneIn(20) {
		subject, when = s.Name+repeating, among(a, "@every 1s", "* * * * * *")
	}
	m := &nats.Msg{Subject: subject, Data: a.payload(),
		Header: nats.Header{"Nats-Schedule": {when}, "Nats-Schedule-Target": {s.Name + ".fired." + among(a, "1", "2")}}}
	_, _ = a.publish(ctx, m)
}

func (a *actor) cancelSchedule(ctx context.Context, s stream, subject string) error {
	_, err := a.publish(ctx, &nats.Msg{Subject: s.Name + ".cancelled.1", Data: a.payload(),
		Header: nats.Header{"Nats-Schedule-Next": {"purge"}, "Nats-Scheduler": {subject}}})
	return err
}

// auditSchedules waits until all have fired, and reads their streams.
func auditSchedules(ctx context.Context, a *actor) error {
	const patience = 20 * time.Second
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, s := range a.allStreams() {
		if !schedules(s) {
			continue
		}
		if a.on("schedule_repeats") {
			_ = a.insist(ctx, func() error { return a.cancelSchedule(ctx, s, s.Name+repeating) })
		}
		for a.hasSchedules(ctx, s) && await.Sleep(waiting, time.Second) {
		}
		a.readAll(ctx, s)
	}
	return nil
}

func (a *actor) hasSchedules(ctx context.Context, s stream) bool {
	info, err := call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+s.Name,
		encode(map[string]string{"subjects_filter": s.Name + ".at.*"}))
	return transient(err) || len(info.State.Subjects) > 0
}
