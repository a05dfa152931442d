package explore

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// raftClaim fails when a group violates a Raft invariant, whether or not a client has noticed.
const raftClaim = "raft-rules"

// watch installs the hooks that feed network traffic and log lines to the Raft monitor. It must be called again
// for each world that is branched from a snapshot. line, if not nil, also receives each log line.
func (p *player) watch(w *simulation.World, in *injector, line func(string)) {
	in.watch(w)
	w.OnSend = func(s simulation.Segment) { in.raft.Sent(s.From, s.To, s.Data) }
	w.OnSegment = func(s simulation.Segment) {
		if in.raft.Arrived(s.From, s.To, len(s.Data)); p.out.Traffic {
			p.out.logSegment(s)
		}
	}
	for n, m := range simulated.NodesOf(w) {
		m.OnLine = func(text string) {
			if in.raft.Logged(n, text); line != nil {
				line(text)
			}
		}
	}
}

// syncs reports whether the servers are known to sync each write before they acknowledge it.
func (s Setup) syncs(start Start) bool {
	return s.Experiment == "" && cmp.Or(s.Sync, "always") == "always" &&
		!variant.HasGroup(start.Variant, variant.PeriodicSync)
}

// updateRaftMonitor updates the Raft monitor's assumptions after f has begun or ended: whether groups must elect
// leaders under the active faults, and which nodes may have forgotten their persistent state.
func (in *injector) updateRaftMonitor(f *fault) {
	in.raft.ExpectLeaders(!slices.ContainsFunc(in.active, func(o *fault) bool {
		return !in.keepsDown(o) && !treats(o.Verb, expectsLeaders)
	}))
	d, _ := faults.Lookup(f.Verb)
	losesAcked := !in.synced && f.traits.Has(history.FaultLosesUnsynced)
	mayForget := d.Has(faults.LosesData) || treats(f.Verb, distrustsDisk) || losesAcked
	if !mayForget {
		return
	}
	for n := range in.ids {
		if len(f.nodes) == 0 || slices.Contains(f.nodes, n) { // only the harness knows who has a targeted role
			in.raft.Distrust(n)
		}
	}
}

// inspectRaft has the monitor check the Raft files on each node's disk.
func inspectRaft(w *simulation.World, m *raft.Monitor) {
	for n, machine := range simulated.NodesOf(w) {
		m.Inspect(n, machine.Disk)
	}
}

// judgeRaft adds a failure for each Raft invariant that the run has violated.
func (r *Result) judgeRaft(m *raft.Monitor) {
	r.Claims, r.notExamined = append(r.Claims, raftClaim), append(r.notExamined, m.NotExamined()...)
	for _, v := range m.Violations() {
		r.fail(raftClaim, v.Code, symptom{detail: v.Text, cause: general(v.Rule)})
	}
}
