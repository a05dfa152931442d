package explore

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	aimedPercent = 70 // of the runs have a tactic
	// election is the longest time that followers wait for a silent leader.
	election = 9 * time.Second
	// forGood holds a fault until the faults end, or the next aim relieves it.
	forGood = maxFaultsFor
)

// Faults for aims. Those that are listed twice are drawn twice as often.
var (
	// After these a leader still takes itself for one.
	silencing = []string{"isolate", "partition", "partition", "pause"}
	// These end a node's connections, so that it misses what is sent meanwhile.
	dropping = []string{"kill", "stop", "power-failure", "reset-connections"}
	striking = slices.Concat(silencing, dropping, []string{"kill", "power-failure", "torn-write", "cut-links", "latency",
		"slow-fsync", "write-error", "fsync-error", "disk-full", "wipe", "drop-inbound", "drop-outbound", "step-down",
		"step-down", "move-stream"})
	deposing = []string{"stop", "step-down"} // the leader hands over at once
)

// Moments for aims.
var (
	leading    = []raft.Kind{raft.Append, raft.Commit, raft.Heartbeat}
	electing   = []raft.Kind{raft.Campaign, raft.Vote, raft.Vote, raft.Elected, raft.Elected, raft.Commit}
	catchingUp = []raft.Kind{raft.CatchUp, raft.CatchUpEntry, raft.CaughtUp, raft.Truncation}
	installing = []raft.Kind{raft.SnapshotSent, raft.SnapshotWrite, raft.StreamCatchUp}
	changing   = []raft.Kind{raft.MembershipChange, raft.Assignment, raft.Join, raft.Transfer}
)

// drawAimed is [draw], with tactics in some runs. A tactic that makes its own moments often goes
// without other faults, which would spoil them.
func drawAimed(sp planner.Space, m moment, seed uint64) ([]engine.StepSpec, *tactic) {
	steps, rng := draw(sp, m, seed), rand.New(rand.NewPCG(seed, 2))
	d := aimDrawer{rng: rng, verbs: sp.Possible(), nodes: len(sp.Topology.Members())}
	if sp.Unlisted && !sp.Forming && d.nodes > cluster.DefaultSize {
		d.verbs = append(d.verbs, among([]string{"move-stream"}, sp.Verbs)...)
	}
	if m.run.FaultsFor-m.at < Offset(time.Second) || !draws(rng, aimedPercent) {
		return steps, nil
	}
	t := &tactic{space: sp, rng: rng}
	t.next = func(now Offset) {
		d.left = max(time.Second, time.Duration(m.run.FaultsFor-now))
		t.aims, t.last, t.from = d.tactic(), engine.StepSpec{}, now+Offset(d.upTo(d.left/5))
		t.group = pick(rng, []string{raft.MetaGroup, raft.MetaGroup, "S-", "S-", "S-", "C-", ""})
		if len(t.aims) == 0 || now >= m.run.FaultsFor {
			t.aims, t.next = nil, nil
		}
	}
	if t.next(m.at); len(t.aims) > 0 && !t.aims[0].optional && draws(rng, 60) {
		steps = nil
	}
	return steps, t
}

// An aimDrawer draws the aims of tactics. An aim has no verb if none of its faults is allowed.
type aimDrawer struct {
	rng   *rand.Rand
	verbs []string
	nodes int
	left  time.Duration // until the faults end
}

// tactic draws the aims of one that has the nodes and the time that it needs.
func (d aimDrawer) tactic() []aim {
	deck := []func() []aim{d.surprise}
	if d.nodes >= cluster.DefaultSize {
		deck = append(deck, d.ambush, d.election, d.catchUp, d.snapshot, d.snapshot)
		if d.left > election {
			deck = append(deck, d.chain, d.chain, d.chain, d.outage, d.staleLeader, d.staleLeader)
		}
	}
	if len(among(membership, d.verbs)) > 0 {
		deck = append(deck, slices.Repeat([]func() []aim{d.reconfigure}, len(deck))...)
	}
	return slices.DeleteFunc(pick(d.rng, deck)(), func(a aim) bool { return a.verb == "" })
}

func (d aimDrawer) upTo(most time.Duration) time.Duration {
	return time.Duration(d.rng.Int64N(int64(most)))
}

// aim draws one whose fault comes 1 µs to 30 ms after its moment. A packet takes about 1 ms.
func (d aimDrawer) aim(at []raft.Kind, r role, verbs []string, hold time.Duration) aim {
	a := aim{at: at, role: r, hold: hold, delay: time.Duration(math.Pow(30_000, d.rng.Float64())) * time.Microsecond}
	if verbs = among(verbs, d.verbs); len(verbs) > 0 {
		a.verb = pick(d.rng, verbs)
	}
	return a
}

// strikes draws up to three aims, each at one or two of some moments. They hit in any order.
func (d aimDrawer) strikes(at []raft.Kind) (all []aim) {
	for range 1 + d.rng.IntN(3) {
		a := d.aim(shuffled(d.rng, at)[:1+d.rng.IntN(2)], pick(d.rng, []role{actor, actor, peer, peer, couple, bystander}),
			striking, d.upTo(pick(d.rng, []time.Duration{time.Second, election, d.left})))
		if slices.Contains(a.at, raft.CatchUpEntry) || slices.Contains(a.at, raft.StreamCatchUp) {
			a.skip = d.rng.IntN(1 + d.rng.IntN(20))
		}
		a.optional = true
		all = append(all, a)
	}
	return all
}

// roaming lets aims take any group.
func roaming(aims ...aim) []aim {
	for i := range aims {
		aims[i].roams = true
	}
	return aims
}

// election deposes a leader, and disturbs the elections that follow.
func (d aimDrawer) election() []aim {
	return append([]aim{d.aim(leading, actor, deposing, d.upTo(d.left/2))}, d.strikes(electing)...)
}

// catchUp lets a follower fall behind, and disturbs its way back.
func (d aimDrawer) catchUp() []aim {
	return append([]aim{d.aim(leading, bystander, dropping, d.upTo(d.left/2))}, d.strikes(catchingUp)...)
}

// snapshot restarts the other members before such a follower returns. They compact their logs when they
// stop. So it learns from snapshots what it has missed, which may be changes to streams and consumers.
func (d aimDrawer) snapshot() []aim {
	restart := d.aim(leading, survivors, []string{"stop"}, time.Second/4)
	restart.delay, restart.relieves = time.Second/2+d.upTo(d.left/2), true
	return append([]aim{d.aim(leading, bystander, dropping, forGood), restart},
		roaming(d.strikes(slices.Concat(installing, installing, catchingUp))...)...)
}

// chain cuts off each new leader with entries that nobody else has, and lets the one before it
// return. So logs diverge over several terms.
func (d aimDrawer) chain() []aim {
	return slices.Concat([]aim{d.aim(leading, minority, silencing, forGood)}, d.links(1+d.rng.IntN(4)),
		d.strikes(catchingUp))
}

// staleLeader cuts off a leader and restarts it meanwhile. It returns with entries behind its snapshot
// that were never committed.
func (d aimDrawer) staleLeader() []aim {
	restart := d.aim(leading, actor, []string{"stop", "stop", "kill"}, time.Second/4)
	restart.delay = d.upTo(election / 2)
	cut := d.aim([]raft.Kind{raft.Append}, actor, []string{"partition"}, election+d.upTo(election/2))
	cut.delay = time.Microsecond
	return append([]aim{cut, restart}, d.strikes(catchingUp)...)
}

// links draws the later aims of a chain.
func (d aimDrawer) links(n int) (all []aim) {
	for range n {
		a := d.aim(pick(d.rng, [][]raft.Kind{{raft.Elected}, {raft.Append, raft.Heartbeat}, {raft.Commit}}),
			pick(d.rng, []role{actor, minority}), slices.Concat(silencing, dropping), forGood)
		a.relieves = true
		all = append(all, a)
	}
	return all
}

// reconfigure changes the members of a group, at times while a node is away. It cuts off or ends the
// leader, the node that joins or leaves, or both, before the change has spread.
func (d aimDrawer) reconfigure() (all []aim) {
	if draws(d.rng, 25) {
		all = append(all, d.aim(leading, bystander, slices.Concat(silencing, dropping), d.upTo(d.left)))
	}
	change := d.aim(leading, pick(d.rng, []role{actor, bystander}), membership, 0)
	cut := d.aim([]raft.Kind{raft.MembershipChange}, pick(d.rng, []role{actor, actor, couple, couple, minority, peer}),
		slices.Concat(silencing, silencing, dropping), pick(d.rng, []time.Duration{d.upTo(election), forGood}))
	cut.skip = d.rng.IntN(2) // a move adds a node, and then removes one
	return slices.Concat(all, roaming(change, cut), d.links(d.rng.IntN(3)), d.strikes(slices.Concat(changing, electing)))
}

// outage takes the leader and a minority away for good, and briefly disturbs the others' election.
// They must go on alone.
func (d aimDrawer) outage() []aim {
	return []aim{d.aim(leading, minority, []string{"kill", "partition"}, forGood),
		d.aim([]raft.Kind{pick(d.rng, electing)}, pick(d.rng, []role{actor, peer}), dropping, d.upTo(time.Second))}
}

// ambush waits for what clients, operators and the other faults bring about.
func (d aimDrawer) ambush() []aim {
	all := roaming(d.strikes(slices.Concat(changing, changing, installing))...)
	all[0].skip = d.rng.IntN(3)
	return all
}

// surprise waits until a node writes a log line or changes a file as none has in the run before.
func (d aimDrawer) surprise() []aim {
	all := roaming(d.strikes([]raft.Kind{raft.LogLine, raft.FileChange})...)
	for i := range all {
		all[i].skip = d.rng.IntN(1 + d.rng.IntN(30))
	}
	return all
}
