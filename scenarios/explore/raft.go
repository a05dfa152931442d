package explore

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// This file connects the Raft monitor (package raft), which checks Raft's invariants from the outside, to a simulated
// run. It feeds the monitor the nodes' traffic, log lines and files. It also tells the monitor what the injected
// faults excuse, so that a wiped disk, for example, is not reported as a forgotten vote.

// raftClaimID fails when a group violates a Raft invariant, whether or not a client has noticed.
const raftClaimID = "raft-rules"

// attachRaftMonitor installs the hooks that feed network traffic and log lines to the Raft monitor. It must be called
// again for each world that is branched from a snapshot. line, if not nil, also receives each log line.
func (p *player) attachRaftMonitor(w *simulation.World, in *injector, line func(string)) {
	in.watch(w)
	w.OnSend = func(s simulation.Segment) { in.raft.Sent(s.From, s.To, s.Data) }
	w.OnSegment = func(s simulation.Segment) {
		in.raft.OnBytesArrived(s.From, s.To, len(s.Data))
		if p.out.Traffic {
			p.out.logSegment(s)
		}
	}
	for n, m := range simulated.NodesOf(w) {
		m.OnLine = func(text string) {
			in.raft.OnLogLine(n, text)
			if line != nil {
				line(text)
			}
		}
	}
}

// syncsEveryWrite reports whether the servers are known to sync each write before they acknowledge it.
// An experiment file brings its own server configuration, so nothing is assumed about it.
func (s Setup) syncsEveryWrite(start Start) bool {
	return s.Experiment == "" && cmp.Or(s.Sync, "always") == "always" &&
		!variant.HasGroup(start.Variant, variant.PeriodicSync)
}

// updateRaftMonitor updates the Raft monitor's assumptions after f has begun or ended: whether groups must elect
// leaders under the active faults, and which nodes may have forgotten their persistent state.
func (in *injector) updateRaftMonitor(f *fault) {
	// Expect leaders only if every active fault keeps its victims down or silences them cleanly, as a partition does.
	in.raft.ExpectLeaders(!slices.ContainsFunc(in.active, func(o *fault) bool {
		return !in.keepsDown(o) && !hasTreatment(o.Verb, expectsLeaders)
	}))
	definition, _ := faults.Lookup(f.Verb)
	// A power failure takes acknowledged writes only from servers that do not sync before they acknowledge.
	losesAcked := !in.syncsEveryWrite && f.traits.Has(history.FaultLosesUnsynced)
	mayForget := definition.Has(faults.LosesData) || hasTreatment(f.Verb, mayLoseRaftState) || losesAcked
	if !mayForget {
		return
	}
	for n := range in.ids {
		if len(f.nodes) == 0 || slices.Contains(f.nodes, n) { // no nodes: the target is a role, so assume any
			in.raft.AllowStateLoss(n) // from now on, n is not blamed for forgetting a vote or an entry
		}
	}
}

// inspectRaft has the monitor check the Raft files on each node's disk.
func inspectRaft(w *simulation.World, m *raft.Monitor) {
	for n, machine := range simulated.NodesOf(w) {
		m.InspectDisk(n, machine.Disk)
	}
}

// checkRaft adds a failure for each Raft invariant that the run has violated.
func (r *Result) checkRaft(m *raft.Monitor) {
	r.Claims = append(r.Claims, raftClaimID)
	r.notExamined = append(r.notExamined, m.NotExamined()...)
	for _, v := range m.Violations() {
		identity := Identity{Facts: v.Group}
		if v.OnDisk {
			identity.Facts = joinFacts(v.Group, "on-disk")
		}
		r.fail(raftClaimID, v.Code, symptom{detail: v.Text, cause: withoutRunDetails(v.Rule), identity: identity})
	}
}
