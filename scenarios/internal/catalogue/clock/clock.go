// Package clock has the scenarios with wrong clocks.
package clock

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Streams with a maximum age that is longer than a jump of the clock, one that is shorter, and a
// window for message ids.
const (
	daysStream      = "DAYS"
	minutesStream   = "MINUTES"
	windowStream    = "WINDOW"
	daysReplicas    = "BUS/" + daysStream
	minutesReplicas = "BUS/" + minutesStream
	windowReplicas  = "BUS/" + windowStream

	agedMessages  = 40
	agedTimeout   = 60 * time.Second
	settleTimeout = 30 * time.Second
	clockGap      = 15 * time.Second // an election takes up to 10 s
	clockWrongFor = 20 * time.Second // longer than clockGap
	agedPrefix    = "aged-"
)

// Scenarios are nodes whose clock is wrong.
func Scenarios() []engine.Scenario {
	leader := catalogue.OrdersLeader()
	list := []engine.Scenario{
		catalogue.GrayScenario("clock-jump",
			"the leader's clock jumps an hour ahead, then the current leader's clock jumps an hour back",
			cluster.CapClock,
			catalogue.Phase("ahead", faults.ClockJump(faults.DefaultJump), leader),
			catalogue.Phase("back", faults.ClockJump(-faults.DefaultJump), leader)),
		catalogue.GrayScenario("clock-strobe", "the leader's clock jumps back and forth by 30 s, four times a second",
			cluster.CapClock,
			catalogue.Phase("strobe", faults.ClockStrobe(faults.DefaultSwing, faults.DefaultPeriod), leader)),
		catalogue.GrayScenario("clock-drift", "the leader's clock runs 10% too fast", cluster.CapClock,
			catalogue.Phase("drift", faults.ClockDrift(faults.DefaultDrift), leader)),
	}
	for i := range list {
		list[i].Family = "clock"
	}
	return append(list, clockAge(), Running())
}

// Running moves the clock of a leader ahead while it runs. nats-server then drops, from that
// node's replicas only, the messages that are too old by that clock, and reports it nowhere.
func Running() engine.Scenario {
	aged := agedStreams{{Name: daysStream, MaxAge: 24 * time.Hour},
		{Name: minutesStream, MaxAge: 10 * time.Minute, ShortLived: true}}
	return engine.Scenario{
		Name: "clock-running", Family: "clock", Seconds: 90, Nightly: true,
		Doc: "on the leader of streams with max_age, the clock jumps an hour ahead and is corrected, and that node becomes " +
			"leader again: no message expires early",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapClock, cluster.CapPartition},
		Steps: func(p *engine.Plan) []engine.Step {
			w := aged.workload()
			return slices.Concat(startAged(w), []engine.Step{
				// A clean stop compacts the Raft logs. They would bring expired messages back.
				engine.PauseLoad(), engine.StopAll(syscall.SIGTERM), engine.StartAll(), engine.Converge("after a restart"),
				engine.ResumeLoad(), engine.Choose("leader", faults.Leader(minutesReplicas)), leadAll(w, "leader"),
				engine.MoreOps(traffic.OpsBetween),
				// Both other nodes would stop membershipd before it expires anything.
				engine.Choose("leader", faults.Leader(minutesReplicas)),
				engine.Inject("cut", faults.Isolate(), faults.Follower(minutesReplicas)),
				engine.Inject("wrong", faults.ClockJump(faults.DefaultJump), engine.Chosen("leader")), engine.Mark("wrong"),
				engine.Hold("a follower is isolated", time.Second), engine.Heal("cut"),
				engine.Hold("clock an hour ahead", clockWrongFor), countAged(w, "wrong"),
				waitfor.Evidence("wrong-end"), engine.Mark("wrong-end"),
				engine.Heal("wrong"), afterClock(p), leadAll(w, "wrong"), countAged(w, "corrected"),
				engine.MoreOps(traffic.OpsBetween), engine.StopLoad(),
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return slices.Concat([]reports.Claim{nothingExpired(3)}, clockClaims(r, daysReplicas, minutesReplicas))
		},
	}
}

// clockAge also restarts the node while its clock is wrong.
func clockAge() engine.Scenario {
	aged := agedStreams{{Name: daysStream, MaxAge: 24 * time.Hour}, {Name: minutesStream, MaxAge: 10 * time.Minute},
		{Name: windowStream, Window: 2 * time.Minute}}
	return engine.Scenario{
		Name: "clock-age", Family: "clock", Seconds: 90, Nightly: true,
		Doc: "the leader of streams with max_age is restarted while its clock is an hour ahead: " +
			"no message expires early; the effect on deduplication is only reported",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapClock},
		Steps: func(p *engine.Plan) []engine.Step {
			w := aged.workload()
			return slices.Concat(startAged(w), []engine.Step{
				engine.Inject("wrong", faults.ClockJump(faults.DefaultJump), faults.Leader(minutesReplicas)), engine.Mark("wrong"),
				engine.Hold("clock an hour ahead", clockWrongFor/2), countAged(w, "wrong"),
				engine.Inject("restart", faults.Restart(), engine.Chosen("wrong")), engine.Heal("restart"),
				engine.Hold("restarted with a wrong clock", clockWrongFor/2), countAged(w, "restarted"),
				waitfor.Evidence("wrong-end"), engine.Mark("wrong-end"),
				engine.Heal("wrong"), afterClock(p), leadAll(w, "wrong"), countAged(w, "corrected"),
				engine.MoreOps(traffic.OpsBetween), engine.StopLoad(),
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			ids := func(id, text, when string) reports.Claim {
				c := engine.Claim(id, text, check.Measured{Names: []string{agedPrefix + when},
					Bounds: []check.Bound{check.Exactly("ids_known", agedMessages), check.Exactly("ids_stored_again", 0)}})
				c.Information = when != "before" // NATS promises deduplication only with right clocks
				return c
			}
			return slices.Concat([]reports.Claim{
				nothingExpired(4),
				ids("ids-known",
					"While the clocks are correct, every message ID from the last two minutes is detected as a duplicate.", "before"),
				ids("ids-wrong-clock", "A leader whose clock is an hour ahead still detects duplicate message IDs.", "wrong"),
				ids("ids-corrected-clock", "The leader detects duplicate message IDs after its clock is corrected.", "corrected"),
			}, clockClaims(r, daysReplicas, minutesReplicas, windowReplicas))
		},
	}
}

// agedStreams are the streams of a scenario.
type agedStreams []workload.AgingStream

func (a agedStreams) workload() *workload.Aging {
	return &workload.Aging{Streams: a, Messages: agedMessages}
}

// startAged starts a cluster with messages in streams that one node leads.
func startAged(w *workload.Aging) []engine.Step {
	return []engine.Step{
		engine.StartAll(), engine.Supervise(), engine.Converge("first start"), engine.StartLoad(traffic.Orders(), w),
		engine.Do("publish to the streams with a maximum age", func(ctx context.Context, _ *engine.Run) error {
			return engine.ClusterFailed(w.Publish(ctx))
		}),
		engine.Choose("leader", faults.Leader(minutesReplicas)), leadAll(w, "leader"),
		countAged(w, "before"), engine.MoreOps(traffic.OpsBefore),
	}
}

// afterClock waits after a clock was corrected. On plain nats-server the replicas may stay
// different, and that is for the claims.
func afterClock(p *engine.Plan) engine.Step {
	if p.Server().Promises(cluster.GuardsClock) {
		return engine.Converge("after the clock was corrected")
	}
	return engine.Settle("after the clock was corrected", settleTimeout)
}

// leadAll makes a chosen node the leader of all streams with a maximum age.
func leadAll(w *workload.Aging, chosen string) engine.Step {
	var names []string
	for _, s := range w.Streams {
		names = append(names, s.Name)
	}
	return traffic.MakeLeaderOf(chosen, names...)
}

// countAged measures how many messages are left, and how many message ids are known.
func countAged(w *workload.Aging, when string) engine.Step {
	return engine.Do("count the messages: "+when, func(ctx context.Context, r *engine.Run) error {
		figures := map[string]any{}
		for figure, stream := range map[string]string{"days_left": daysStream, "minutes_left": minutesStream} {
			n, err := w.Count(ctx, stream, agedTimeout)
			if err != nil {
				return engine.ClusterFailed(err)
			}
			figures[figure] = n
		}
		if slices.ContainsFunc(w.Streams, func(s workload.AgingStream) bool { return s.Name == windowStream }) {
			known, again := w.Repeat(ctx, windowStream)
			figures["ids_known"], figures["ids_stored_again"] = known, again
		}
		r.Measure(agedPrefix+when, "", figures)
		return ctx.Err()
	})
}

// nothingExpired claims that every count found every message.
func nothingExpired(counts int) reports.Claim {
	return engine.Claim("nothing-expired", "No message expires before it has really reached max_age.",
		check.Measured{Names: []string{agedPrefix}, Min: counts,
			Bounds: []check.Bound{check.Exactly("days_left", agedMessages), check.Exactly("minutes_left", agedMessages)}})
}

func clockClaims(r *engine.Run, replicas ...string) []reports.Claim {
	return []reports.Claim{
		engine.Claim("days-intact", fmt.Sprintf("No acknowledged message in %s is lost.", daysStream),
			check.StreamAccounting{Target: daysStream, MinAcked: agedMessages}),
		catalogue.WritesContinue("write-gap",
			catalogue.Writes{Window: engine.Window("wrong", "wrong-end"), MaxGap: clockGap, MinAcked: 50}),
		traffic.StreamIntact(200), engine.Converged(r), engine.FaultsInForce(r),
		engine.ReplicasAgree(append([]string{traffic.OrdersReplicas}, replicas...)...),
		engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 100, MinDuring: 50, MinAfter: 20,
			Drained: []string{traffic.OrdersStream, daysStream}}),
	}
}
