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

// raftClaim fails when a group breaks a rule of Raft, whether or not a client has noticed.
const raftClaim = "raft-rules"

// watch sets the hooks of a world. One that continues from a snapshot needs them again.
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

// tellRaft tells the monitor that a fault has begun or ended.
func (in *injector) tellRaft(f *fault) {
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
		if len(f.nodes) == 0 || slices.Contains(f.nodes, n) { // the harness resolves a role
			in.raft.Distrust(n)
		}
	}
}

// inspectRaft shows the nodes' files to the monitor.
func inspectRaft(w *simulation.World, m *raft.Monitor) {
	for n, machine := range simulated.NodesOf(w) {
		m.Inspect(n, machine.Disk)
	}
}

// judgeRaft adds the rules that a run has broken.
func (r *Result) judgeRaft(m *raft.Monitor) {
	r.Claims, r.notExamined = append(r.Claims, raftClaim), append(r.notExamined, m.NotExamined()...)
	for _, v := range m.Violations() {
		r.fail(raftClaim, v.Code, symptom{detail: v.Text, cause: general(v.Rule)})
	}
}
