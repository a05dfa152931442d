// Package disk contains the scenarios with power failures, failing disks and damaged files. They check that
// acknowledged writes survive and that the affected nodes recover. Negative controls, which must lose messages,
// show that the harness would notice a loss.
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

// A scenario is a list of steps, and claims that are checked against the recorded history afterwards. The scenarios
// here are built in layers. diskScenario runs one catalogue.FaultPhase (inject, hold, heal) under load. diskFault adds
// claims about write gaps and readiness, and diskFull and diskShort add more by wrapping its Steps and Claims
// functions. r.Chosen maps a step's label to the nodes that the step hit or chose.

const (
	diskFaultDuration = 15 * time.Second // covers diskReadyGrace and a few restarts of a daemon that exits
	// diskReadyGrace is how long a node whose disk fails may still report that it is ready, in
	// seconds.
	diskReadyGrace = 8
	// diskMaxWriteGap is the longest allowed write gap. It covers the time until the failing node exits,
	// and two elections of up to 9 s each, because the first vote may be split.
	diskMaxWriteGap = 25 * time.Second
	// diskMinWrites is the number of publishes that must succeed during a fault.
	diskMinWrites  = 20
	slowSyncDelay  = 250 * time.Millisecond
	slowJitter     = 100 * time.Millisecond
	slowAckTimeout = time.Minute // outlasts the fault, including its wait for evidence

	impatientPublishers = 3 // one per node
	impatientRate       = 1 // low, because each retry adds to the leader's backlog
)

// Faults returns the scenarios in which a disk is full, fails, is slow, or acknowledges fsync without writing.
func Faults() []engine.Scenario {
	return []engine.Scenario{
		diskFull(), diskShort(), diskFault("disk-eio", "every fsync on the leader fails", faults.FsyncError()),
		slowDisk(), lyingFsync(),
	}
}

// diskFault returns a scenario that injects fault into the stream leader's disk. A daemon that exits is restarted,
// as a service manager would do.
func diskFault(name, what string, fault faults.Constructor) engine.Scenario {
	phase := catalogue.Phase(name, fault, catalogue.OrdersLeader())
	s := diskScenario(phase, what+": no acknowledged write is lost, the node does not report ready, and it recovers "+
		"once its disk does")
	claims := s.Claims
	s.Claims = func(r *engine.Run) []reports.Claim {
		cs := append(claims(r), catalogue.WritesContinue("write-gap",
			catalogue.Writes{Window: phase.Window(), MaxGap: diskMaxWriteGap, MinAcked: diskMinWrites}))
		for _, id := range r.Chosen[name] {
			cs = append(cs, catalogue.NeverReady("failing-node-not-ready",
				string(id)+" stops reporting ready within 8 s of its disk fault.",
				check.HealthCheck{Nodes: []string{string(id)}, Window: phase.Window(), GraceSeconds: diskReadyGrace}))
		}
		return cs
	}
	return s
}

// diskFull returns the scenario in which the leader's disk fills at once, so the node has no time to step out (stop
// its server while space remains). With fast failover, the other nodes must soon accept writes again.
func diskFull() engine.Scenario {
	// Runs of earlier releases did not record this choice of nodes, and do not get the claim "quorum-writes".
	const survivors = "with-room"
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

// diskShort returns the scenario in which the leader is left with less than half of its disk reserve, so that it
// steps out.
func diskShort() engine.Scenario {
	phase := catalogue.Phase("disk-short", almostFull, catalogue.OrdersLeader())
	s := diskFault(phase.Name, "the leader's disk is almost full", phase.Fault)
	claims := s.Claims
	s.Only = cluster.Membershipd
	s.Claims = func(r *engine.Run) []reports.Claim {
		if r.Settings.Env.Simulated() { // a simulated daemon cannot measure its free space
			return append(diskScenario(phase, "").Claims(r), quorumWrites(r, phase))
		}
		return append(claims(r), quorumWrites(r, phase))
	}
	return s
}

// almostFull is a [faults.Constructor] that leaves 24 MiB free on the victims' disks.
func almostFull(victims ...cluster.NodeID) faults.Fault {
	d, _ := faults.Lookup("disk-full")
	f, _ := d.Make(faults.Call{Victims: victims, Args: []byte(`{"free": "24MiB"}`)}) // the parameter is valid
	return f
}

// quorumWrites claims that the remaining nodes accept writes during the phase. Its limit does not depend on
// --failover-after, because a node that gives up closes its routes instead of going silent.
func quorumWrites(r *engine.Run, phase catalogue.FaultPhase) reports.Claim {
	maxGap := catalogue.LimitForBuild(r, catalogue.FastSilenceGap, diskMaxWriteGap)
	return catalogue.WritesContinue("quorum-writes",
		catalogue.Writes{Window: phase.Window(), MaxGap: maxGap, MinAcked: diskMinWrites})
}

// slowDisk returns the scenario in which the leader's fsyncs are slow. It sets no limit on write gaps, because
// nats-server does not replace a leader whose disk is slow.
func slowDisk() engine.Scenario {
	const jitterSeed = 1
	phase := catalogue.Phase("slow-disk", faults.SlowFsync(slowSyncDelay, slowJitter, jitterSeed),
		catalogue.OrdersLeader())
	s := diskScenario(phase, "every fsync on the leader takes 250 +- 100 ms longer: no acknowledged write is lost")
	claims := s.Claims
	s.Steps = func(p *engine.Plan) []engine.Step { return diskSteps(phase, slowDiskWriters(p)) }
	s.Claims = func(r *engine.Run) []reports.Claim {
		return append(claims(r), engine.Claim("some-writes",
			"Some writes succeed. The longest time without an acknowledged publish is only reported.",
			check.Availability{Window: phase.Window(), Kinds: []string{string(history.Publish)},
				Targets: []string{traffic.OrdersStream}, MinOK: diskMinWrites}))
	}
	return s
}

// slowDiskWriters returns the standard writers with a long ack timeout. A leader with a slow disk falls further and
// further behind, so with the usual timeout no publish during the fault would be acknowledged, and none could
// reveal a loss. A few extra publishers keep the usual timeout, to also test retries of messages that are still in
// flight.
func slowDiskWriters(p *engine.Plan) []workload.Workload {
	writers := traffic.Writers(p)
	for _, w := range writers {
		if publishers, ok := w.(*workload.Streams); ok {
			publishers.Timeout = slowAckTimeout
		}
	}
	impatient := traffic.Orders()
	impatient.Label = "hasty"
	impatient.Publishers = impatientPublishers
	impatient.Rate = impatientRate
	return append(writers, publishOnly{impatient})
}

// publishOnly is a workload that skips the final read-back, because other publishers read the same stream back.
type publishOnly struct{ *workload.Streams }

func (publishOnly) Drain(context.Context, *workload.Env) error { return nil }

func diskSteps(phase catalogue.FaultPhase, clients []workload.Workload) []engine.Step {
	return catalogue.UnderLoad(clients, append([]engine.Step{engine.Supervise()},
		phase.Steps(engine.Hold("the disk fails", diskFaultDuration))...)...)
}

// diskScenario returns a scenario that runs phase under load, with the claims that all single-disk faults share.
func diskScenario(phase catalogue.FaultPhase, doc string) engine.Scenario {
	return engine.Scenario{
		Name: phase.Name, Family: "disk-fault", Nightly: true, Seconds: 30, Doc: doc,
		Cluster: engine.Cluster{PowerFS: true},
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapDiskFaults},
		Steps:   func(p *engine.Plan) []engine.Step { return diskSteps(phase, traffic.Writers(p)) },
		Claims: func(r *engine.Run) []reports.Claim {
			const minAcked, minKVOps = 200, 60
			return append(traffic.WriterClaims(r, minAcked, minKVOps,
				check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 50, MinAfter: 20}), traffic.NoFalseReady())
		},
	}
}

// lyingFsync returns a negative control: on disks that acknowledge fsync without writing, a power failure must lose
// messages even with sync=always.
func lyingFsync() engine.Scenario {
	return engine.Scenario{
		Name: "lying-fsync", Family: "disk-fault", Only: cluster.Membershipd, Nightly: true, Seconds: 60,
		Cluster: engine.Cluster{PowerFS: true, Sync: "always"},
		Doc: "negative control: when fsync reports success but does nothing, a power failure must lose " +
			"acknowledged messages",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail, cluster.CapDiskFaults},
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartAll(), engine.Supervise(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()),
				engine.MoreOps(traffic.OpsBefore), engine.Inject("lying-fsync", faults.LyingFsync(), faults.All()),
				engine.MoreOps(traffic.OpsBefore),
				engine.PowerFail("power", faults.All(), catalogue.KeepNoPages), engine.Heal("lying-fsync"),
				engine.Hold("no power", catalogue.PowerOffFor),
				// Do not wait for convergence, because the replicas may never agree again.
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
