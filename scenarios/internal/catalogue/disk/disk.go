// Package disk has the scenarios with power failures, failing disks and damaged files.
package disk

import (
	"context"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	diskFor = 15 * time.Second // diskReadyGrace, and some restarts of a daemon that gives up
	// diskReadyGrace is how long a node whose disk fails may still report that it is ready, in
	// seconds.
	diskReadyGrace = 8
	// diskGap is in seconds: until the node gives up, and two elections of up to 9 s, because a vote
	// may be split.
	diskGap    = 25
	slowSync   = 250 * time.Millisecond
	slowJitter = 100 * time.Millisecond
	slowAck    = time.Minute // longer than the fault, also if it waits for evidence

	hastyPublishers = 3 // one at each node
	hastyRate       = 1 // low, because each repetition adds to the leader's backlog
)

// Faults are disks that fail, are slow, or lie.
func Faults() []engine.Scenario {
	return []engine.Scenario{
		diskFull(), diskShort(), diskFault("disk-eio", "every fsync of the leader fails", faults.FsyncError()),
		slowDisk(), lyingFsync(),
	}
}

// diskFault lets the disk of the stream leader fail. A daemon that gives up is restarted, as on
// hosts.
func diskFault(name, what string, fault faults.Constructor) engine.Scenario {
	phase := catalogue.Phase(name, fault, catalogue.OrdersLeader())
	s := onDisk(phase, what+": no acknowledged write is lost, the node is not ready, and it recovers with its disk")
	claims := s.Claims
	s.Claims = func(r *engine.Run) []reports.Claim {
		cs := append(claims(r), catalogue.WritesGoOn("write-gap", phase.Window(), diskGap, 20))
		for _, id := range r.Chosen[name] {
			cs = append(cs, catalogue.NeverReady("failing-node-not-ready",
				string(id)+", whose disk fails, is not ready, from 8 s on.",
				check.HealthCheck{Nodes: []string{string(id)}, Window: phase.Window(), GraceSeconds: diskReadyGrace}))
		}
		return cs
	}
	return s
}

// diskFull leaves the node no time to step out. With fast failover, the others soon go on.
func diskFull() engine.Scenario {
	const survivors = "with-room" // the evidence of earlier releases lacks them, and the claim
	phase := catalogue.Phase("disk-full", faults.DiskFull(), catalogue.OrdersLeader())
	s := diskFault(phase.Name, "the leader's disk is full", phase.Fault)
	steps, claims := s.Steps, s.Claims
	s.Nightly = false
	s.Steps = func(p *engine.Plan) []engine.Step {
		return append(steps(p), engine.Choose(survivors, engine.NotChosen(phase.Name)))
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		if len(r.Chosen[survivors]) == 0 {
			return claims(r)
		}
		return append(claims(r), quorumWrites(r, phase))
	}
	return s
}

// diskShort leaves the node less than half of its reserve, so that it steps out.
func diskShort() engine.Scenario {
	phase := catalogue.Phase("disk-short", almostFull, catalogue.OrdersLeader())
	s := diskFault(phase.Name, "the leader's disk is almost full", phase.Fault)
	claims := s.Claims
	s.Only = cluster.Membershipd
	s.Claims = func(r *engine.Run) []reports.Claim {
		if r.Settings.Env.Simulated() { // the daemon cannot measure its disk there
			return append(onDisk(phase, "").Claims(r), quorumWrites(r, phase))
		}
		return append(claims(r), quorumWrites(r, phase))
	}
	return s
}

func almostFull(victims ...cluster.NodeID) faults.Fault {
	d, _ := faults.Lookup("disk-full")
	f, _ := d.Make(faults.Call{Victims: victims, Args: []byte(`{"free": "24MiB"}`)}) // the parameter is valid
	return f
}

// quorumWrites does not follow --failover-after: a node that gives up closes its routes.
func quorumWrites(r *engine.Run, phase catalogue.FaultPhase) reports.Claim {
	return catalogue.WritesGoOn("quorum-writes", phase.Window(), catalogue.Bound(r, catalogue.FastSilenceGap, diskGap), 20)
}

// slowDisk bounds no gap: nats-server keeps a leader whose disk is slow.
func slowDisk() engine.Scenario {
	phase := catalogue.Phase("slow-disk", faults.SlowFsync(slowSync, slowJitter, 1), catalogue.OrdersLeader())
	s := onDisk(phase, "every fsync of the leader takes 250 +- 100 ms longer: no acknowledged write is lost")
	claims := s.Claims
	s.Steps = func(p *engine.Plan) []engine.Step { return diskSteps(phase, slowDiskWriters(p)) }
	s.Claims = func(r *engine.Run) []reports.Claim {
		return append(claims(r), engine.Claim("some-writes", "Some writes succeed. The longest gap is reported.",
			check.Availability{Window: phase.Window(), Kinds: []string{string(history.Publish)},
				Targets: []string{traffic.OrdersStream}, MinOK: 20}))
	}
	return s
}

// slowDiskWriters wait for late acks. A leader with a slow disk falls ever further behind, so with the usual timeout
// no publish of that time would be acknowledged, and none could show a loss. A few publishers keep that timeout,
// so that repetitions of messages which are still on their way are tested too.
func slowDiskWriters(p *engine.Plan) []workload.Workload {
	writers := traffic.Writers(p)
	for _, w := range writers {
		if publishers, ok := w.(*workload.Streams); ok {
			publishers.Timeout = slowAck
		}
	}
	hasty := traffic.Orders()
	hasty.Label, hasty.Publishers, hasty.Rate = "hasty", hastyPublishers, hastyRate
	return append(writers, publishOnly{hasty})
}

// publishOnly shares a stream with other publishers, which read it back.
type publishOnly struct{ *workload.Streams }

func (publishOnly) Drain(context.Context, *workload.Env) error { return nil }

func diskSteps(phase catalogue.FaultPhase, clients []workload.Workload) []engine.Step {
	return catalogue.UnderLoad(clients, append([]engine.Step{engine.Supervise()},
		phase.Steps(engine.Hold("the disk fails", diskFor))...)...)
}

func onDisk(phase catalogue.FaultPhase, doc string) engine.Scenario {
	return engine.Scenario{
		Name: phase.Name, Family: "disk-fault", Nightly: true, Seconds: 30, PowerFS: true, Doc: doc,
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapDiskFaults},
		Steps: func(p *engine.Plan) []engine.Step { return diskSteps(phase, traffic.Writers(p)) },
		Claims: func(r *engine.Run) []reports.Claim {
			return append(traffic.WriterClaims(r, 200, 60,
				check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 50, MinAfter: 20}), traffic.NoFalseReady())
		},
	}
}

// lyingFsync shows what sync=always is worth on disks that only report that they have written.
func lyingFsync() engine.Scenario {
	return engine.Scenario{
		Name: "lying-fsync", Family: "disk-fault", Only: cluster.Membershipd, Nightly: true, Seconds: 60, PowerFS: true,
		Sync:  "always",
		Doc:   "negative control of power-failure: on disks whose fsync does nothing, acknowledged messages must be lost",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail, cluster.CapDiskFaults},
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartAll(), engine.Supervise(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()),
				engine.MoreOps(traffic.OpsBefore), engine.Inject("lying-fsync", faults.LyingFsync(), faults.All()),
				engine.MoreOps(traffic.OpsBefore),
				engine.PowerFail("power", faults.All(), catalogue.AllLost), engine.Heal("lying-fsync"),
				engine.Hold("no power", catalogue.PowerOffFor),
				// the replicas may never agree again
				engine.Heal("power"), engine.MoreOpsWithin(traffic.OpsBetween, restoreWithin), engine.StopLoad(),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				losesMessages("fsync did nothing on all three nodes"), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 100, MinDuring: 60, MinAfter: 20,
					Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}
