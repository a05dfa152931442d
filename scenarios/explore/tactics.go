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

// This file generates random tactics; aim.go defines and executes them. Most tactics first provoke a situation
// that is hard for Raft, such as an election or a catch-up, and then inject faults into it. The order and
// number of calls to the random source determine which run a seed produces.

const (
	aimedPercent = 70 // share of runs that have a tactic
	// election is nats-server's maximum election timeout.
	election = 9 * time.Second
	// untilEnd is a duration that keeps a fault active until the fault phase ends or a later aim ends it.
	untilEnd = maxFaultsFor
)

// Candidate faults for aims. A fault that is listed twice is picked twice as often.
var (
	// silencingFaults cut a leader off while it still believes that it leads.
	silencingFaults = []string{"isolate", "partition", "partition", "pause"}
	// disconnectingFaults close a node's connections, so that it misses the messages sent in the meantime.
	disconnectingFaults = []string{"kill", "stop", "power-failure", "reset-connections"}
	// followUpFaults are injected into the situation that a tactic has provoked.
	followUpFaults = slices.Concat(silencingFaults, disconnectingFaults, []string{"kill", "power-failure",
		"torn-write", "cut-links", "latency", "slow-fsync", "write-error", "fsync-error", "disk-full", "wipe",
		"drop-inbound", "drop-outbound", "step-down", "step-down", "move-stream"})
	handoverFaults = []string{"stop", "step-down"} // the leader hands over at once
)

// Candidate triggers for aims.
var (
	leaderEvents     = []raft.Kind{raft.Append, raft.Commit, raft.Heartbeat}
	electionEvents   = []raft.Kind{raft.Campaign, raft.Vote, raft.Vote, raft.Elected, raft.Elected, raft.Commit}
	catchUpEvents    = []raft.Kind{raft.CatchUp, raft.CatchUpEntry, raft.CaughtUp, raft.Truncation}
	snapshotEvents   = []raft.Kind{raft.SnapshotSent, raft.SnapshotWrite, raft.StreamCatchUp}
	membershipEvents = []raft.Kind{raft.MembershipChange, raft.Assignment, raft.Join, raft.Transfer}
)

// drawAimed returns random steps like [draw] and, for some runs, a tactic. If the tactic provokes its own
// events, the random steps are often dropped, because they would disturb it.
func drawAimed(sp planner.Space, m moment, seed uint64) ([]engine.StepSpec, *tactic) {
	steps, rng := draw(sp, m, seed), rand.New(rand.NewPCG(seed, 2))
	d := aimDrawer{rng: rng, verbs: sp.UsableVerbs(), nodes: len(sp.Topology.Members())}
	if sp.HasUnlistedObjects && !sp.Forming && d.nodes > cluster.DefaultSize {
		d.verbs = append(d.verbs, among([]string{"move-stream"}, sp.Verbs)...)
	}
	if m.run.FaultsFor-m.at < Offset(time.Second) || !draws(rng, aimedPercent) {
		return steps, nil
	}
	t := &tactic{space: sp, rng: rng}
	t.next = func(now Offset) {
		d.left = max(time.Second, time.Duration(m.run.FaultsFor-now))
		t.aims, t.last, t.from = d.tactic(), engine.StepSpec{}, now+Offset(d.upTo(d.left/5))
		// nats-server names the Raft groups of streams "S-..." and those of consumers "C-...".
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

// An aimDrawer generates the aims of tactics. If none of an aim's candidate faults is allowed, the aim gets no
// verb and [aimDrawer.tactic] drops it.
type aimDrawer struct {
	rng   *rand.Rand
	verbs []string // the faults and operator actions that are allowed
	nodes int
	left  time.Duration // time until the fault phase ends
}

// tactic returns the aims of a random tactic that is possible with the cluster's size and the remaining time.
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

// aim returns an aim with one of verbs. Its delay is log-uniform between 1 µs and 30 ms; for comparison, a
// packet takes about 1 ms.
func (d aimDrawer) aim(at []raft.Kind, r role, verbs []string, hold time.Duration) aim {
	a := aim{at: at, role: r, hold: hold, delay: time.Duration(math.Pow(30_000, d.rng.Float64())) * time.Microsecond}
	if verbs = among(verbs, d.verbs); len(verbs) > 0 {
		a.verb = pick(d.rng, verbs)
	}
	return a
}

// followUps returns one to three aims that may trigger in any order, each on one or two of the given kinds of
// event.
func (d aimDrawer) followUps(at []raft.Kind) (all []aim) {
	for range 1 + d.rng.IntN(3) {
		a := d.aim(shuffled(d.rng, at)[:1+d.rng.IntN(2)],
			pick(d.rng, []role{actor, actor, peer, peer, actorAndPeer, bystander}),
			followUpFaults, d.upTo(pick(d.rng, []time.Duration{time.Second, election, d.left})))
		if slices.Contains(a.at, raft.CatchUpEntry) || slices.Contains(a.at, raft.StreamCatchUp) {
			a.skip = d.rng.IntN(1 + d.rng.IntN(20))
		}
		a.optional = true
		all = append(all, a)
	}
	return all
}

// forAnyGroup makes the aims accept events from any Raft group.
func forAnyGroup(aims ...aim) []aim {
	for i := range aims {
		aims[i].inAnyGroup = true
	}
	return aims
}

// election deposes a leader, and disturbs the elections that follow.
func (d aimDrawer) election() []aim {
	return append([]aim{d.aim(leaderEvents, actor, handoverFaults, d.upTo(d.left/2))}, d.followUps(electionEvents)...)
}

// catchUp makes a follower fall behind, and disturbs its catch-up.
func (d aimDrawer) catchUp() []aim {
	return append([]aim{d.aim(leaderEvents, bystander, disconnectingFaults, d.upTo(d.left/2))},
		d.followUps(catchUpEvents)...)
}

// snapshot makes a follower fall behind, and restarts the other members before it returns. They compact their
// logs when they stop, so the follower must catch up from snapshots, which may include changes to streams and
// consumers.
func (d aimDrawer) snapshot() []aim {
	restart := d.aim(leaderEvents, survivors, []string{"stop"}, time.Second/4)
	restart.delay, restart.endsPrevious = time.Second/2+d.upTo(d.left/2), true
	return append([]aim{d.aim(leaderEvents, bystander, disconnectingFaults, untilEnd), restart},
		forAnyGroup(d.followUps(slices.Concat(snapshotEvents, snapshotEvents, catchUpEvents))...)...)
}

// chain cuts off each new leader while it may have unreplicated entries, and lets the previous leader return,
// so that the logs diverge over several terms.
func (d aimDrawer) chain() []aim {
	return slices.Concat([]aim{d.aim(leaderEvents, minority, silencingFaults, untilEnd)}, d.links(1+d.rng.IntN(4)),
		d.followUps(catchUpEvents))
}

// staleLeader partitions a leader just after an append, and restarts it during the partition. The node returns
// with uncommitted entries after its snapshot.
func (d aimDrawer) staleLeader() []aim {
	restart := d.aim(leaderEvents, actor, []string{"stop", "stop", "kill"}, time.Second/4)
	restart.delay = d.upTo(election / 2)
	cut := d.aim([]raft.Kind{raft.Append}, actor, []string{"partition"}, election+d.upTo(election/2))
	cut.delay = time.Microsecond
	return append([]aim{cut, restart}, d.followUps(catchUpEvents)...)
}

// links returns n aims that each disable the current leader and end the previous aim's fault.
func (d aimDrawer) links(n int) (all []aim) {
	for range n {
		a := d.aim(pick(d.rng, [][]raft.Kind{{raft.Elected}, {raft.Append, raft.Heartbeat}, {raft.Commit}}),
			pick(d.rng, []role{actor, minority}), slices.Concat(silencingFaults, disconnectingFaults), untilEnd)
		a.endsPrevious = true
		all = append(all, a)
	}
	return all
}

// reconfigure changes a group's membership, sometimes while a node is unavailable. Before the change has been
// replicated, it cuts off or stops the leader, the node that joins or leaves, or both.
func (d aimDrawer) reconfigure() (all []aim) {
	if draws(d.rng, 25) {
		all = append(all,
			d.aim(leaderEvents, bystander, slices.Concat(silencingFaults, disconnectingFaults), d.upTo(d.left)))
	}
	change := d.aim(leaderEvents, pick(d.rng, []role{actor, bystander}), membership, 0)
	cut := d.aim([]raft.Kind{raft.MembershipChange},
		pick(d.rng, []role{actor, actor, actorAndPeer, actorAndPeer, minority, peer}),
		slices.Concat(silencingFaults, silencingFaults, disconnectingFaults),
		pick(d.rng, []time.Duration{d.upTo(election), untilEnd}))
	cut.skip = d.rng.IntN(2) // a move adds a node, and then removes one
	return slices.Concat(all, forAnyGroup(change, cut), d.links(d.rng.IntN(3)),
		d.followUps(slices.Concat(membershipEvents, electionEvents)))
}

// outage removes a minority that includes the leader for the rest of the fault phase, and briefly disturbs the
// following election. The remaining nodes must recover without the minority.
func (d aimDrawer) outage() []aim {
	return []aim{d.aim(leaderEvents, minority, []string{"kill", "partition"}, untilEnd),
		d.aim([]raft.Kind{pick(d.rng, electionEvents)}, pick(d.rng, []role{actor, peer}),
			disconnectingFaults, d.upTo(time.Second))}
}

// ambush provokes nothing. It waits for membership changes, assignments and snapshots that clients, operator
// actions or other faults cause.
func (d aimDrawer) ambush() []aim {
	all := forAnyGroup(d.followUps(slices.Concat(membershipEvents, membershipEvents, snapshotEvents))...)
	all[0].skip = d.rng.IntN(3)
	return all
}

// surprise waits for a log line or a file change of a kind that is new in this run.
func (d aimDrawer) surprise() []aim {
	all := forAnyGroup(d.followUps([]raft.Kind{raft.LogLine, raft.FileChange})...)
	for i := range all {
		all[i].skip = d.rng.IntN(1 + d.rng.IntN(30))
	}
	return all
}
