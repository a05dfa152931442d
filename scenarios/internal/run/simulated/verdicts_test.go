//go:build long

package simulated_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
)

// player runs experiment files in the simulation, on the pinned release of nats-server.
type player struct {
	runner *simulated.Runner
	build  cluster.Build
}

func newPlayer(t *testing.T) player {
	t.Helper()
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server for the simulation")
	}
	opts := program.Options{GOOS: program.Simulated}
	b, err := program.Resolve(t.Context(), "nats-server@"+natsconf.Release, opts)
	must(t, err)
	r, err := simulated.NewRunner(t.Context(), opts)
	must(t, err)
	t.Cleanup(func() { must(t, r.Close(context.WithoutCancel(t.Context()))) })
	must(t, r.Add(t.Context(), b))
	return player{r, b}
}

// play returns the proof of a file, and its bundle.
func (p player) play(t *testing.T, file string, seed uint64) (reports.Proof, string) {
	t.Helper()
	path := filepath.Join(t.ArtifactDir(), "case.yaml")
	must(t, os.WriteFile(path, []byte("name: case\n"+file), 0o644))
	f, err := experiment.Read(path)
	must(t, err)
	job := simulated.Job{Scenario: f.Name, RunID: "test", Seed: seed, Build: p.build, Density: simulated.Density,
		PlainText: true}
	plan := f.Plan()
	if plan.App != nil {
		plan.App, job.Apps, err = plan.App.Build(t.Context(), program.Options{GOOS: program.Simulated})
		must(t, err)
		must(t, p.runner.AddOthers(t.Context(), job))
	}
	job.Experiment, job.Files, err = plan.JSONAndFiles()
	must(t, err)
	proof, err := p.runner.Run(t.Context(), plan.Scenario(), job, t.ArtifactDir(), nil)
	must(t, err)
	return proof, filepath.Join(t.ArtifactDir(), f.Name)
}

func TestVerdicts(t *testing.T) {
	const (
		alone  = "cluster: {size: 1}\n"
		bucket = alone + `
buckets: [{name: sessions, history: 5, ttl: 1h}]
load: [{do: key-value, to: sessions}]
`
		purged = alone + `
load: [{do: purges}]
faults: [{fault: purge, target: RECENT}]
`
		stuck = alone + `
streams: [{name: JOBS, subjects: [jobs], retention: workqueue}]
consumers: [{stream: JOBS, name: worker, ack_wait: 10m, max_ack_pending: 1}]
load: [{do: publish, to: JOBS, clients: 1, rate: 5}, {do: consume, to: JOBS/worker, ignore: 0.05, clients: 1}]
`
	)
	sim := newPlayer(t)
	for name, c := range map[string]struct {
		file string
		want reports.Status
		why  string
	}{
		"a ttl that is not reached excuses no loss": {bucket + `
faults: [{fault: damage, target: n1, stream: KV_sessions, how: truncate, position: 10}]`, reports.StatusFail, "kv-"},
		"a refused reader": {alone + `
streams: [{name: S, subjects: [s], max_consumers: 1}]
load: [{do: publish, to: S}, {do: ordered-consumer, to: S}]
faults: [{fault: wait, for: 1s}]`, reports.StatusInconclusive, "maximum consumers limit reached"},
		"a limit that is reached later hides no loss": {alone + `
streams: [{name: S, subjects: [s], max_age: 15s}]
load: [{do: publish, to: S}]
faults: [{fault: wait, for: 5s}, {fault: damage, target: n1, stream: S, how: truncate, position: 50}]`,
			reports.StatusFail, "stream-intact"},
		"buckets and queues of the user's": {alone + `
buckets: [{name: long, history: 5, ttl: 1h}, {name: short, history: 5, ttl: 2s}, {name: purged},
  {name: files, kind: object-store}, {name: brief, kind: object-store, ttl: 20s}]
streams: [{name: OWN, subjects: [own.>], retention: workqueue}, {name: AGED, subjects: [aged.>], retention: workqueue,
  max_age: 10s}]
consumers: [{stream: OWN, name: worker, max_deliver: 2, ack_wait: 1s}]
load: [{do: key-value, to: long}, {do: watch, to: long}, {do: key-value, to: short}, {do: key-value, to: purged},
  {do: objects, to: files}, {do: objects, to: brief}, {do: refusals, to: OWN}, {do: work-queue, to: AGED}, {do: append},
  {do: interest}, {do: watch, to: short}]
faults: [{fault: wait, for: 5s}, {fault: purge, target: KV_purged}, {fault: purge, target: LEDGER, keep: 1},
  {fault: purge, target: NOTICES}, {fault: restart, target: n1}]`, reports.StatusPass, ""},
		"a settle that gives up is no failed recovery": {`
load: [{do: publish, clients: 1, rate: 10}]
faults: [{fault: kill, target: all, for: 1s, then: 0s}, {fault: settle, for: 10ms}]`, reports.StatusPass, ""},
		"every workload is judged": {alone + `
load: [{do: publish}, {do: ordered-consumer}, {do: purges}, {do: mirror}, {do: recreate}, {do: key-removal},
  {do: work-queue}, {do: refusals}, {do: interest}, {do: priority-groups}, {do: consumers}, {do: schedule}]`,
			reports.StatusPass, ""},
		"operators change what workloads have created": {alone + `
load: [{do: mirror}, {do: mirror, to: AGED}, {do: work-queue, slow: 0.2}, {do: interest}]
faults: [{fault: purge, target: SALES}, {fault: edit-stream, target: AGED_MIRROR, set: {max_msgs: 20}},
  {fault: pause-consumer, target: JOBS/workers}, {fault: edit-consumer, target: NOTICES/mail, set: {ack_wait: 20s}},
  {fault: restart, target: n1}]`, reports.StatusPass, ""},
		"paused clients, ephemeral and ordered consumers": {alone + `
consumers: [{stream: E, filter_subject: e.a, inactive_threshold: 1s, ack_policy: none}]
load: [{do: publish, to: E}, {do: ordered-consumer, to: E, filter_subject: e.b, deliver_policy: last, clients: 1}]
faults: [{fault: pause-clients}, {fault: pause, for: 30s}, {fault: resume-clients}]`, reports.StatusPass, ""},
		"appends to streams that remove messages": {alone + `
streams: [{name: LONG, subjects: [a], max_age: 12h}, {name: BRIEF, subjects: [b], max_age: 1s},
  {name: FEW, subjects: [c], max_msgs: 5}]
load: [{do: append, to: LONG}, {do: append, to: BRIEF}, {do: append, to: FEW}]`, reports.StatusPass, ""},
		"a queue hides no damaged replica": {`
streams: [{name: JOBS, subjects: [jobs.>], retention: workqueue}]
load: [{do: publish, to: JOBS}]
faults: [{fault: damage, target: follower of JOBS, position: 30, graceful: true}]`,
			reports.StatusFail, "replica-damaged"},
		"revisions expire while a bucket is read": {`
buckets: [{name: busy, history: 64, ttl: 10s}]
load: [{do: key-value, to: busy, rate: 10}]`, reports.StatusPass, ""},
		"a wrong clock needs no label": {alone + `
streams: [{name: EVENTS, subjects: [events.>], max_age: 20s}]
load: [{do: publish, to: EVENTS}]
faults: [{fault: clock-forward, target: all, for: 5s}]`, reports.StatusPass, ""},
		"a stream without a claim": {purged, reports.StatusInconclusive, "A loss in RECENT would not have been " +
			"detected"},
		"the file accepts it":          {purged + "checks: {unjudged: [RECENT]}", reports.StatusPass, "check off"},
		"a consumer that stands still": {stuck, reports.StatusPass, "its ack_wait was not over"},
		"the file bounds it":           {stuck + "checks: {longest_delivery_gap: 30s}", reports.StatusFail, "delivery-gap"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if p, _ := sim.play(t, c.file, 1); p.Status != c.want || !strings.Contains(p.Why, c.why) {
				t.Errorf("%s: %s\nwant %s: %s", p.Status, p.Why, c.want, c.why)
			}
		})
	}
}
