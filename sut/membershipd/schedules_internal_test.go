package membershipd

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func TestScheduleRepeatsOnlyWhileItsOwnerMayPublish(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.>"},
		Replicas: 3, AllowMsgSchedules: true}); err != nil {
		t.Fatal(err)
	}
	cron := access.Role{Name: "cron", Publish: []string{"jobs.>"}}
	s.role(t, cron)
	s.role(t, access.Role{Name: "clock", Publish: []string{"jobs.>"}})
	for _, name := range []string{"cron", "clock"} {
		header := nats.Header{"Nats-Schedule": {"@every 1s"}, "Nats-Schedule-Target": {"jobs.run." + name},
			firewall.ScheduleOwnerHeader: {"clock"}} // which must not count for cron
		user := streams.Client{NC: s.user(t, name, name, 1)}
		if _, err := user.Publish(t.Context(), "jobs.schedule."+name, header, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	lastRun := func(name string) uint64 {
		m, _ := streams.Client{NC: s.owner}.Last(t.Context(), "JOBS", "jobs.run."+name) // an error counts as no run
		return m.Seq
	}
	awaitRun := func(name string) {
		t.Helper()
		before := lastRun(name)
		untilTrue(t, "the schedule of "+name+" runs", func() bool { return lastRun(name) > before })
	}
	wantStopped := func(why string) {
		t.Helper()
		awaitRun("clock") // a run of cron may have been in flight
		before := lastRun("cron")
		awaitRun("clock")
		awaitRun("clock")
		if lastRun("cron") > before {
			t.Errorf("the schedule runs although %s", why)
		}
	}

	awaitRun("cron")
	s.role(t, access.Role{Name: "cron"})
	wantStopped("its user may not publish")
	s.role(t, cron)
	awaitRun("cron")
	change, err := s.admin.DeleteUser(t.Context(), "cron")
	if err != nil {
		t.Fatal(err)
	}
	s.wantEverywhere(t, access.Users, change)
	wantStopped("its user is deleted")
}
