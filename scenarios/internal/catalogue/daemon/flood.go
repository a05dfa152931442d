package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/clients/flood"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	idleConnections = 10_000
	badLogins       = 200 // per second
	slowSubscribers = 21  // they do not read
	readSubscribers = 3   // they read the same messages
	baselineFor     = 20 * time.Second
	floodFor        = 30 * time.Second
	floodSubject    = "flood.slow"

	latencyRatio  = 20.0  // of the 99th percentile in the flood to the one before
	latencyFloor  = 25.0  // ms; a lower percentile before the flood counts as this
	latencyOps    = 100   // of each kind, before the flood and in it
	loginShare    = 0.8   // of badLogins that a busy machine must reach
	connectionKiB = 160.0 // of a server's memory, TLS included
	floodPollHz   = 5.0
	silentShare   = 0.05 // of the health polls
)

// ConnectionFlood runs alone: it needs a whole small machine.
func ConnectionFlood() engine.Scenario {
	return engine.Scenario{
		Name: "flood", Family: "flood", Seconds: 150, Nightly: true, Load: engine.Exclusive,
		Doc: fmt.Sprintf("the cluster gets %d idle connections, %d invalid logins per second and %d subscribers that never "+
			"read: other clients are still served, within a latency limit",
			idleConnections, badLogins, slowSubscribers),
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			f := &floodRun{idle: &flood.Idle{}, wanted: min(idleConnections, flood.MaxConnections())}
			clients := append(traffic.Writers(p), &workload.Responders{Clients: 3},
				&workload.Requesters{Clients: 3, Rate: catalogue.CoreRate, Timeout: 2 * time.Second})
			return catalogue.UnderLoad(clients,
				engine.Do("measure memory", f.measureServers("servers-before")),
				engine.Mark("baseline"), engine.Hold("no flood", baselineFor), engine.Mark("baseline-end"),
				engine.Do(fmt.Sprintf("open %d connections", f.wanted), f.open),
				engine.Do("measure memory", f.measureServers("servers-with-connections")),
				engine.Do("log in once with a right key", f.goodLogin),
				engine.Mark("flood"), engine.Do(fmt.Sprintf("flood for %v", floodFor), f.flood), engine.Mark("flood-end"),
				engine.Do("measure memory", f.measureServers("servers-after")),
				engine.Do("close the connections", f.close), engine.MoreOps(traffic.OpsBetween))
		},
		Claims: floodClaims,
	}
}

// floodRun is the flood of one run.
type floodRun struct {
	idle   *flood.Idle
	wanted int                // connections that this process can open
	memory map[string]float64 // of the servers before the flood, in bytes
	slow   map[string]float64 // slow consumers that they had counted
}

func (f *floodRun) open(ctx context.Context, r *engine.Run) error {
	began := time.Now()
	err := f.idle.Open(ctx, r.Env, f.wanted)
	f.measureIdle(r, "connections-open", time.Since(began))
	if ctx.Err() != nil || errors.Is(err, observe.ErrNoRoutePort) {
		return err
	}
	return engine.ClusterFailed(err)
}

func (f *floodRun) measureIdle(r *engine.Run, name string, took time.Duration) {
	opened, lost := f.idle.Count()
	r.Measure(name, "", map[string]any{"connections": opened, "lost": lost, "missing": f.wanted - opened,
		"seconds": took.Seconds()})
}

// goodLogin is the negative control of the bad logins: it must be counted as accepted.
func (f *floodRun) goodLogin(ctx context.Context, r *engine.Run) error {
	measureLogins(ctx, r, "logins-good", 100*time.Millisecond, &flood.Logins{Rate: badLogins, Good: true})
	return ctx.Err()
}

func measureLogins(ctx context.Context, r *engine.Run, name string, d time.Duration, l *flood.Logins) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	l.Run(ctx, r.Env) // it also waits for the last answers
	tried := float64(l.Tried.Load())
	r.Measure(name, "", map[string]any{"tried": tried, "per_second": tried / d.Seconds(),
		"refused": float64(l.Refused.Load()), "accepted": float64(l.Accepted.Load()),
		"unanswered": float64(l.Unanswered.Load())})
}

func (f *floodRun) flood(ctx context.Context, r *engine.Run) error {
	slow := &flood.SlowSubscribers{Count: slowSubscribers, Subject: floodSubject}
	reading := &flood.SlowSubscribers{Count: readSubscribers, Subject: floodSubject + ".read", Reading: true}
	for _, s := range []*flood.SlowSubscribers{slow, reading} {
		if err := s.Start(ctx, r.Env); err != nil {
			slow.Stop()
			reading.Stop()
			return engine.ClusterFailed(err)
		}
	}
	measureLogins(ctx, r, "logins-bad", floodFor, &flood.Logins{Rate: badLogins})
	closed, _ := slow.Stop()
	r.Measure("subscribers-slow", "", map[string]any{"subscribers": slowSubscribers, "closed": closed})
	closed, received := reading.Stop()
	r.Measure("subscribers-reading", "", map[string]any{"subscribers": readSubscribers, "closed": closed,
		"bytes": float64(received)})
	f.measureIdle(r, "connections-after", floodFor)
	return ctx.Err()
}

func (f *floodRun) close(context.Context, *engine.Run) error {
	f.idle.Close()
	return nil
}

// measureServers records memory, connections and slow consumers of each server.
func (f *floodRun) measureServers(name string) func(ctx context.Context, r *engine.Run) error {
	return func(ctx context.Context, r *engine.Run) error {
		first := f.memory == nil
		if first {
			f.memory, f.slow = map[string]float64{}, map[string]float64{}
		}
		for _, n := range r.Cluster.Nodes() {
			var varz struct {
				Memory      float64 `json:"mem"`
				Connections float64 `json:"connections"`
				Slow        float64 `json:"slow_consumers"`
			}
			if err := observe.FetchJSON(ctx, n.Endpoints().Monitor+"/varz", &varz); err != nil {
				return engine.ClusterFailed(err)
			}
			id := string(n.ID())
			if first {
				f.memory[id], f.slow[id] = varz.Memory, varz.Slow
			}
			r.Measure(name, "", map[string]any{
				"mib": varz.Memory / (1 << 20), "connections": varz.Connections, "slow_consumers": varz.Slow - f.slow[id],
				"kib_per_connection": (varz.Memory - f.memory[id]) / 1024 / max(1, varz.Connections)}, n.ID())
		}
		return nil
	}
}

func floodClaims(r *engine.Run) []reports.Claim {
	measured := func(name string, needs, wanted []check.Bound) check.Measured {
		return check.Measured{Names: []string{name}, Needs: needs, Bounds: wanted}
	}
	bounds := func(b ...check.Bound) []check.Bound { return b }
	servers := func(name string, needs, wanted []check.Bound) check.Measured {
		m := measured(name, needs, wanted)
		m.Nodes = 3
		return m
	}
	window := engine.Window("flood", "flood-end")
	cs := []reports.Claim{
		engine.Claim("latency", fmt.Sprintf("During the flood no operation fails, and the p99 latency of each kind of "+
			"operation is at most %g times its earlier value, or %g times %g ms if that is higher.",
			latencyRatio, latencyRatio, latencyFloor),
			check.Latency{Calm: engine.Window("baseline", "baseline-end"), Loaded: window, MaxRatio: latencyRatio,
				FloorMs: latencyFloor, MinOps: latencyOps,
				Kinds: []string{string(history.Publish), string(history.Put), string(history.Get), string(history.Request)}}),
		engine.Claim("connections-kept", fmt.Sprintf("%d connections are accepted, or as many as this machine's limit on "+
			"open files allows, and none is dropped during the flood.", idleConnections),
			check.Measured{Names: []string{"connections-"}, Min: 2, Needs: bounds(check.AtLeast("connections", 1000)),
				Bounds: bounds(check.Exactly("missing", 0), check.Exactly("lost", 0))}),
		engine.Claim("bad-logins-refused", fmt.Sprintf("Of %d invalid logins per second (unknown keys, forged signatures, "+
			"no credentials, garbage or silence), none succeeds, and each gets a response.", badLogins),
			measured("logins-bad", bounds(check.AtLeast("per_second", badLogins*loginShare)),
				bounds(check.Exactly("accepted", 0), check.Exactly("unanswered", 0)))),
		engine.NegativeControl("good-login", "No login succeeds. (Must fail: these logins use a valid key.)",
			check.CodeOutOfBounds,
			measured("logins-good", bounds(check.AtLeast("tried", 1)), bounds(check.Exactly("accepted", 0)))),
		engine.Claim("slow-disconnected", "Each subscriber that does not read is disconnected.",
			measured("subscribers-slow", nil, bounds(check.Exactly("closed", slowSubscribers)))),
		engine.Claim("slow-counted", "Each server counts its share of the subscribers that do not read as slow consumers.",
			servers("servers-after", nil, bounds(check.AtLeast("slow_consumers", slowSubscribers/3)))),
		engine.NegativeControl("reading-disconnected",
			"Each subscriber is disconnected. (Must fail: these subscribers do read.)",
			check.CodeOutOfBounds,
			measured("subscribers-reading", bounds(check.AtLeast("bytes", 1<<20)),
				bounds(check.Exactly("closed", readSubscribers)))),
		engine.Claim("stays-ready",
			fmt.Sprintf("Every node stays ready. At most %g %% of the health checks get no response within a second.",
				100*silentShare), check.HealthCheck{Probe: "ready", Nodes: []string{"n1", "n2", "n3"}, Window: window,
				Want: check.WantAlways200, MinHz: floodPollHz, SilentShare: silentShare}),
		engine.Claim("memory", fmt.Sprintf("An idle connection uses at most %g KiB of server memory.", connectionKiB),
			servers("servers-with-connections", bounds(check.AtLeast("connections", 250)),
				bounds(check.AtMost("kib_per_connection", connectionKiB)))),
		traffic.NoFalseReady(),
	}
	return append(cs, traffic.WriterClaims(r, 300, 200,
		check.Preconditions{MinOps: 2000, Marks: []string{"baseline", "baseline-end", "flood", "flood-end"}})...)
}
