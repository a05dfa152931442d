package load

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/sampler"
	"github.com/unibus/unibus/sut/cluster"
)

// The workloads of this file test what membershipd adds to nats-server.

// Health is the name of the workload that polls the health endpoints. Exploration also tells it how
// the nodes had to react to each fault.
const Health = "health"

const (
	pollHz = 10
	// noticed is long enough for a node to notice a fault, and for some polls after that.
	noticed = 10 * time.Second
	// elected is long enough for an election, which can take 9 s.
	elected = 15 * time.Second
)

func promising(p cluster.Promise) func(cluster.Server) bool {
	return func(s cluster.Server) bool { return s.Promises(p) }
}

func health() Definition {
	return define(Definition{
		Name: Health, Outage: noticed, needs: promising(cluster.ReadyNeedsQuorum),
		Doc: "polls the health endpoints; all nodes end ready, and in exploration only a fault's node reports it",
	}, none{}, func(_ none, c *call) (Load, error) {
		const mark, polled = "all nodes are healthy", 2 * time.Second
		w := &sampler.Health{Hz: pollHz}
		l := Load{Clients: clients(w)}
		if !c.Context.Brief {
			poll := engine.Do("poll the nodes", func(ctx context.Context, r *engine.Run) error {
				ctx, cancel := context.WithTimeout(ctx, polled)
				defer cancel()
				return w.Run(ctx, r.Env)
			})
			// While other clients create or scale streams, a node is rightly not ready now and then.
			l.After = []engine.Step{engine.WaitHealthy(), engine.Mark(mark), poll, engine.Mark(mark + " end")}
			l.claims = func(r *engine.Run) []reports.Claim {
				return []reports.Claim{engine.Claim("ends-ready", "After the faults every node reports that it is ready.",
					check.HealthCheck{Probe: "ready", Nodes: members(r), Window: engine.Window(mark, mark+" end"),
						Want: check.WantEnds200})}
			}
		}
		return l, nil
	})
}

// members names the nodes at the end of a run, or at its start if it has no cluster.
func members(r *engine.Run) (names []string) {
	ids := r.Plan.Nodes()
	if r.Cluster != nil {
		ids = cluster.IDs(r.Cluster)
	}
	for _, id := range ids {
		names = append(names, string(id))
	}
	return names
}

func settings() Definition {
	return define(Definition{
		Name: "settings", Outage: elected, needs: cluster.Server.HasControlAPI,
		Doc: "changes settings and polls health; they are linearizable and audited, and no node is falsely ready",
		Features: []Feature{feature("settings and audit of membershipd",
			func(*workload.Control) string { return workload.ControlTarget }, append(registerCheckers(), check.Audited{})...)},
	}, none{}, func(none, *call) (Load, error) {
		mix := workload.Mix{Put: 60, Create: 5, Update: 25, Get: 10} // an outage counts only while writes are tried
		return Load{Writes: traffic.Settings, Replicas: []string{traffic.SettingsReplicas},
			Clients: clients(&workload.Control{Clients: 3, Keys: 2, Rate: 15, Mix: mix}, &sampler.Health{Hz: pollHz}),
			claims: claim(append(registers("control", traffic.Settings, "setting"), traffic.Audited(),
				traffic.NoFalseReady())...)}, nil
	})
}

// expiry has messages that outlive a run among others that expire all the time. Plain nats-server
// deletes both while a clock is wrong.
func expiry() Definition {
	return define(Definition{
		Name: "expiry", To: ToStream, Default: "EXPIRING", Traits: Ages, needs: promising(cluster.GuardsClock),
		Doc: "publishes messages with a maximum age of 30 minutes among short-lived ones; none expires early",
		Features: []Feature{feature("maximum age of messages", func(w *workload.Aging) string { return w.Name() },
			check.Measured{})},
	}, none{}, func(_ none, c *call) (Load, error) {
		w := aged{&workload.Aging{Streams: []workload.AgingStream{{Name: c.To, MaxAge: MaxAge, ShortLived: true}},
			Messages: 5}}
		return Load{Clients: clients(w), Replicas: c.replicas(c.To), claims: c.readBackClaim("none-expires-early",
			"No message expires before its maximum age.", check.Measured{Names: []string{w.figures()},
				Needs:  []check.Bound{check.AtMost("age_s", MaxAge.Seconds())},
				Bounds: []check.Bound{check.AtLeast("left", float64(w.Messages))}})}, nil
	})
}

// aged publishes its messages before the faults begin, and counts them at the end.
type aged struct{ *workload.Aging }

func (w aged) figures() string { return "messages of " + w.Streams[0].Name }

func (w aged) Setup(ctx context.Context, e *workload.Env) error {
	if err := w.Aging.Setup(ctx, e); err != nil {
		return err
	}
	return w.Publish(ctx)
}

func (w aged) Drain(ctx context.Context, e *workload.Env) error {
	left, err := w.Count(ctx, w.Streams[0].Name, 2*time.Minute)
	if err != nil {
		return err
	}
	e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: w.figures(),
		Data: map[string]any{"left": float64(left), "age_s": time.Duration(e.Recorder.Now()).Seconds()}})
	if left != w.Messages {
		return fmt.Errorf("%d of %d messages are left, and none was old enough to expire", left, w.Messages)
	}
	return nil
}

// placement creates streams as soon as all nodes are ready. Plain nats-server refuses that for up
// to ten seconds after a route came back.
func placement() Definition {
	const noPeers = "10005" // the code of "no suitable peers for placement"
	return define(Definition{
		Name: "placement", To: ToPrefix, Default: "PLACED", needs: promising(cluster.ReadyNeedsQuorum),
		Doc: "creates streams after the faults; once all nodes are ready, each finds its peers within 3 s",
	}, none{}, func(_ none, c *call) (Load, error) {
		create := engine.Do("create a stream each second", func(ctx context.Context, r *engine.Run) error {
			refused, err := 0, r.Env.In(c.scope()).CreateStreams(ctx, c.To, time.Second, 4*time.Second)
			r.Rec.Last(func(h *history.History) {
				for _, op := range h.Ops {
					if strings.HasPrefix(op.Target, c.To) && strings.Contains(op.Err, noPeers) {
						refused++
					}
				}
			})
			r.Measure(c.To, "", map[string]any{"refused": refused})
			return err
		})
		return Load{Before: []engine.Step{engine.WaitHealthy(), create}, claims: claim(engine.Claim("stream-placed",
			"Once all nodes are ready, a new stream finds its peers within three seconds.",
			check.Measured{Names: []string{c.To}, Bounds: []check.Bound{check.AtMost("refused", 3)}}))}, nil
	})
}
