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
	"github.com/unibus/unibus/scenarios/internal/clients/sampler"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// The workloads of this file test what membershipd adds to nats-server.
//
// A workload pairs test clients with claims: statements that a checker decides from the run's history. Exploration,
// the search with many short simulated runs, uses the same workloads and sets Context.Exploring.
//
// Each workload is a call of define with its description, its default options, and a function that builds the Load: the
// clients, extra steps and claims for one entry of a test plan. b.To is the stream or name prefix that the entry gives.

// Health is the name of the workload that polls the health endpoints. Exploration additionally
// checks how the nodes react to each fault.
const Health = "health"

const pollHz = 10

// Values of Definition.Outage, which is how long a fault must last for a workload's claims to detect anything.
const (
	// detectionTime is long enough for a node to notice a fault and be polled a few times.
	detectionTime = 10 * time.Second
	// electionTime is long enough for an election, which can take 9s.
	electionTime = 15 * time.Second
)

// serverPromises returns a Definition.supportsServer function that accepts the servers that promise p.
func serverPromises(p cluster.Promise) func(cluster.Server) bool {
	return func(s cluster.Server) bool { return s.Promises(p) }
}

func health() Definition {
	return define(Definition{
		Name: Health, Outage: detectionTime, supportsServer: serverPromises(cluster.ReadyNeedsQuorum),
		Doc: "polls the health endpoints; all nodes end up ready, and in exploration only a faulty node is unready",
	}, noOptions{}, func(_ noOptions, b *specBuilder) (Load, error) {
		const mark, pollFor = "all nodes are healthy", 2 * time.Second
		w := &sampler.Health{Hz: sampler.Uniform(pollHz)}
		l := Load{Clients: clients(w)}
		if !b.Context.Exploring { // exploration has its own health checks
			poll := engine.Do("poll the nodes", func(ctx context.Context, r *engine.Run) error {
				ctx, cancel := context.WithTimeout(ctx, pollFor)
				defer cancel()
				return w.Run(ctx, r.Env)
			})
			// Check readiness only after the other clients have stopped. While they create or scale
			// streams, a node may legitimately be unready for a moment. The two marks delimit the polls that count.
			l.AfterReadBack = []engine.Step{engine.WaitHealthy(), engine.Mark(mark), poll, engine.Mark(mark + " end")}
			l.claims = func(r *engine.Run) []reports.Claim {
				return []reports.Claim{engine.Claim("ends-ready", "After the faults every node reports that it is ready.",
					check.HealthCheck{Probe: "ready", Nodes: members(r), Window: engine.Window(mark, mark+" end"),
						Want: check.WantEnds200})}
			}
		}
		return l, nil
	})
}

// members returns the names of the cluster's current nodes, or the plan's initial nodes if the run
// has no cluster.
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
		Name: "settings", Outage: electionTime, supportsServer: cluster.Server.HasControlAPI,
		Doc: "changes settings and polls health; changes are linearizable and audited, and no node is falsely ready",
		Features: []Feature{feature("settings and audit of membershipd",
			func(*workload.Control) string { return workload.ControlTarget }, append(registerCheckers(), check.Audited{})...)},
	}, noOptions{}, func(noOptions, *specBuilder) (Load, error) {
		mix := workload.Mix{Put: 60, Create: 5, Update: 25, Get: 10} // mostly writes: only they reveal an outage
		return Load{WriteTarget: traffic.Settings, ComparedStreams: []string{traffic.SettingsReplicas},
			Clients: clients(&workload.Control{Clients: 3, Keys: 2, Rate: 15, Mix: mix},
				&sampler.Health{Hz: sampler.Uniform(pollHz)}),
			claims: fixedClaims(append(registerClaims("control", traffic.Settings, "setting"), traffic.Audited(),
				traffic.NoFalseReady())...)}, nil
	})
}

// expiry mixes messages that should outlive the run with messages that expire continually. It needs
// a server that guards its clock, because plain nats-server deletes both kinds while a clock is
// wrong.
func expiry() Definition {
	return define(Definition{
		Name: "expiry", To: ToStream, Default: "EXPIRING", Traits: ExpiresMessages,
		supportsServer: serverPromises(cluster.GuardsClock),
		Doc:            "publishes messages with a maximum age of 30 minutes among short-lived ones; none expires early",
		Features: []Feature{feature("maximum age of messages", func(w *workload.Aging) string { return w.Name() },
			check.Measured{})},
	}, noOptions{}, func(_ noOptions, b *specBuilder) (Load, error) {
		w := agingClient{&workload.Aging{Streams: []workload.AgingStream{{Name: b.To, MaxAge: MaxAge, ShortLived: true}},
			Messages: 5}}
		// A violated Bounds fails the claim. A violated Needs makes it inconclusive: in a run that lasts longer than
		// MaxAge, the messages may rightly be gone.
		return Load{Clients: clients(w), ComparedStreams: b.replicaNames(b.To), claims: b.readBackClaim("none-expires-early",
			"No message expires before its maximum age.", check.Measured{Names: []string{w.measurement()},
				Needs:  []check.Bound{check.AtMost("age_s", MaxAge.Seconds())},
				Bounds: []check.Bound{check.AtLeast("left", float64(w.Messages))}})}, nil
	})
}

// agingClient publishes long-lived messages before the faults begin, and counts them at the end.
type agingClient struct{ *workload.Aging }

// measurement returns the name under which Drain records the count.
func (w agingClient) measurement() string { return "messages of " + w.Streams[0].Name }

func (w agingClient) Setup(ctx context.Context, e *workload.Env) error {
	if err := w.Aging.Setup(ctx, e); err != nil {
		return err
	}
	return w.Publish(ctx)
}

func (w agingClient) Drain(ctx context.Context, e *workload.Env) error {
	left, err := w.Count(ctx, w.Streams[0].Name, 2*time.Minute)
	if err != nil {
		return err
	}
	// The time since the run began is an upper bound on the messages' age.
	e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: w.measurement(),
		Data: map[string]any{"left": float64(left), "age_s": time.Duration(e.Recorder.Now()).Seconds()}})
	if left != w.Messages {
		return fmt.Errorf("%d of %d messages are left, although none was old enough to expire", left, w.Messages)
	}
	return nil
}

// placement creates streams as soon as all nodes report ready. Plain nats-server rejects such
// requests for up to ten seconds after a route is restored.
func placement() Definition {
	const noPeers = "10005" // the code of "no suitable peers for placement"
	return define(Definition{
		Name: "placement", To: ToPrefix, Default: "PLACED", supportsServer: serverPromises(cluster.ReadyNeedsQuorum),
		Doc: "creates streams after the faults; once all nodes are ready, each stream is placed within 3 s",
	}, noOptions{}, func(_ noOptions, b *specBuilder) (Load, error) {
		create := engine.Do("create a stream each second", func(ctx context.Context, r *engine.Run) error {
			refused := 0
			err := r.Env.In(b.scope()).CreateStreams(ctx, b.To, time.Second, 4*time.Second)
			r.Rec.Last(func(h *history.History) {
				for _, op := range h.Ops {
					if strings.HasPrefix(op.Target, b.To) && strings.Contains(op.Err, noPeers) {
						refused++
					}
				}
			})
			r.Measure(b.To, "", map[string]any{"refused": refused})
			return err
		})
		return Load{AfterFaults: []engine.Step{engine.WaitHealthy(), create}, claims: fixedClaims(engine.Claim(
			"stream-placed", "Once all nodes are ready, the cluster can place a new stream's replicas within three seconds.",
			// One attempt is made each second, so three refusals stand for three seconds.
			check.Measured{Names: []string{b.To}, Bounds: []check.Bound{check.AtMost("refused", 3)}}))}, nil
	})
}
