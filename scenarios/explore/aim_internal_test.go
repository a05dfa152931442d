package explore

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

func TestAimsBecomeSteps(t *testing.T) {
	elected := []raft.Kind{raft.Elected}
	tc := &tactic{groupPrefix: "S-", rng: rand.New(rand.NewPCG(1, 1)),
		space: planner.Space{Topology: three, Server: cluster.NATSServer}, aims: []aim{
			{triggerKinds: elected, verb: "partition", faultDuration: untilEnd},
			{triggerKinds: elected, verb: "kill", faultDuration: time.Second, delay: 2 * time.Millisecond, endsPrevious: true},
			{triggerKinds: []raft.Kind{raft.CatchUp}, skipEvents: 1, role: rolePeer, verb: "pause", faultDuration: untilEnd},
			{triggerKinds: elected, verb: "wipe", faultDuration: time.Second},
		}}
	run, in := tc.play([]raft.Moment{
		{Kind: raft.Elected, Group: "_meta_", Node: 2},
		{Kind: raft.Elected, Group: "S-a", Node: 0}, // the first aim
		{Kind: raft.Elected, Group: "S-b", Node: 2},
		{Kind: raft.Elected, Group: "S-a", Node: 0},
		{Kind: raft.Elected, Group: "S-a", Node: 1}, // the second
		{Kind: raft.CatchUp, Group: "S-a", Node: 0, Peer: 1},
		{Kind: raft.CatchUp, Group: "S-a", Node: 0, Peer: 2}, // the third
		{Kind: raft.Elected, Group: "S-a", Node: 1},          // nats-server need not survive a wipe
	}...)
	want := []string{"  1.000s  partition on n1, for 3.002s", "  4.002s  kill on n2, for 1s",
		"  6.000s  pause on n3, for 24s"}
	if got := run.Lines(); !slices.Equal(got, want) {
		t.Errorf("the steps are %q, want %q", got, want)
	}
	same := func(a, b change) bool { return a.at == b.at && a.end == b.end && a.fault.Verb == b.fault.Verb }
	if replay := newInjector(three, run.Steps); !slices.EqualFunc(in.changes, replay.changes, same) {
		t.Errorf("the injector has the changes %v, and that of a replay %v", in.changes, replay.changes)
	}
}

// play shows a tactic one moment a second, and returns the steps that it makes.
func (tc *tactic) play(moments ...raft.Moment) (Run, *injector) {
	run, in := Run{Start: Start{FaultsFor: 30 * second}}, newInjector(tc.space.Topology, nil)
	for i, m := range moments {
		now := Offset(i) * second
		if tc.observeEvent(m, now); tc.hasTriggered() {
			tc.scheduleTriggered(&run, in, now, func(int) bool { return true })
		}
	}
	return run, in
}

func TestWhatATacticWaitsFor(t *testing.T) {
	type aims = []aim
	type moments = []raft.Moment
	at := func(kinds ...raft.Kind) []raft.Kind { return kinds }
	line := func(node int, text string) raft.Moment {
		return raft.Moment{Kind: raft.LogLine, Node: node, Detail: text}
	}
	beat := raft.Moment{Kind: raft.Heartbeat, Group: raft.MetaGroup, Node: 2, Members: []int{0, 1, 2, 3, 4}}
	orders := raft.Moment{Kind: raft.Heartbeat, Group: "S-a", Members: []int{0, 1, 2}, Asset: raft.Asset{Stream: "ORDERS"}}
	for name, c := range map[string]struct {
		aims, next aims
		moments    moments
		want       []string
	}{
		"a new kind of log line": {
			aims:    aims{{triggerKinds: at(raft.LogLine), skipEvents: 1, verb: "kill"}},
			moments: moments{line(0, "Stream 'A' has 1"), line(1, "Stream 'B' has 2"), line(2, "Resetting WAL")},
			want:    []string{"  2.000s  kill on n3, for 100ms"}},
		"an optional aim that is overtaken": {
			aims: aims{{triggerKinds: at(raft.Truncation), verb: "kill", optional: true},
				{triggerKinds: at(raft.Heartbeat), verb: "pause"},
				{triggerKinds: at(raft.Vote), verb: "stop"}},
			moments: moments{{Kind: raft.Vote}, beat, {Kind: raft.Truncation}},
			want:    []string{"  1.000s  pause on n3, for 100ms", "  2.000s  kill on n1, for 100ms"}},
		"a moment that never comes": {
			aims:    aims{{triggerKinds: at(raft.Truncation), verb: "kill"}},
			next:    aims{{triggerKinds: at(raft.Heartbeat), verb: "pause"}},
			moments: slices.Repeat(moments{beat}, 14),
			want:    []string{" 13.000s  pause on n3, for 100ms"}},
		"actions on the moment's group": {
			aims: aims{{triggerKinds: at(raft.Heartbeat), verb: "step-down"},
				{triggerKinds: at(raft.Heartbeat), verb: "peer-remove"},
				{triggerKinds: at(raft.MembershipChange), verb: "partition", role: roleActorAndPeer}},
			moments: moments{orders, orders, beat, {Kind: raft.MembershipChange, Node: 1, Peer: 4}},
			want: []string{"  0.000s  step-down on ORDERS", "  2.000s  peer-remove on n3",
				"  3.000s  partition on n2 n5, for 100ms"}},
	} {
		tc := &tactic{aims: c.aims, rng: rand.New(rand.NewPCG(1, 1)),
			space: planner.Space{Topology: cluster.Single(5, 0), Server: cluster.NATSServer, HasUnlistedObjects: true,
				MayRemoveNodes: true}}
		if c.next != nil {
			tc.redrawAims = func(now Offset) { tc.aims, tc.notBefore = c.next, now }
		}
		if run, _ := tc.play(c.moments...); !slices.Equal(run.Lines(), c.want) {
			t.Errorf("%s: the steps are %q, want %q", name, run.Lines(), c.want)
		}
	}
}
