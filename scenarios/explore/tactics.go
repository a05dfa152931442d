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
//
// A tactic is a sequence of aims. An aim is a fault that waits for a Raft event and hits nodes by their role in
// it: the actor that caused the event, its peer, a bystander, a minority, or the survivors of the previous aim.
// For example, d.aim(leaderEvents, roleActor, handoverFaults, time.Second) means "at a leader's next append, commit or
// heartbeat, stop it for a second or make it step down". All percentages and repeated list entries are weights, which
// affect only how often a situation is tried.

const (
	aimedPercent     = 70 // share of runs that have a tactic
	onlyAimedPercent = 60 // share of the runs with a provoking tactic that get no random steps
	// maxElectionTimeout is nats-server's maximum election timeout.
	maxElectionTimeout = 9 * time.Second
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

// drawAimed returns random steps like [drawSteps] and, for some runs, a tactic. If the tactic provokes its own
// events, the random steps are often dropped, because they would disturb it.
//
// space has the faults, operator actions (together, "verbs") and targets that the cluster allows. from is the point
// from which the run continues.
func drawAimed(space planner.Space, from branchPoint, seed uint64) ([]engine.StepSpec, *tactic) {
	steps := drawSteps(space, from, seed)
	rng := rand.New(rand.NewPCG(seed, tacticSequence))
	d := aimDrawer{rng: rng, verbs: space.UsableVerbs(), nodes: len(space.Topology.Members())}
	// Streams that clients create are not in the space (HasUnlistedObjects), so the planner cannot move them. An aim can,
	// because it takes the stream from the event.
	if space.HasUnlistedObjects && !space.Forming && d.nodes > cluster.DefaultSize {
		d.verbs = append(d.verbs, intersectNames([]string{"move-stream"}, space.Verbs)...)
	}
	faultsEndAt := from.run.FaultsFor
	if faultsEndAt-from.at < Offset(time.Second) || !withChance(rng, aimedPercent) {
		return steps, nil
	}
	t := &tactic{space: space, rng: rng}
	// redrawAims generates a fresh sequence of aims. It clears itself once there is no time or no possible aim left.
	t.redrawAims = func(now Offset) {
		d.timeLeft = max(time.Second, time.Duration(faultsEndAt-now))
		t.aims = d.tactic()
		t.previousStep = engine.StepSpec{}
		t.notBefore = now + Offset(d.randomDuration(d.timeLeft/5))
		// nats-server names the Raft groups of streams "S-..." and those of consumers "C-...". "" is any group.
		t.groupPrefix = pick(rng, []string{raft.MetaGroup, raft.MetaGroup, "S-", "S-", "S-", "C-", ""})
		if len(t.aims) == 0 || now >= faultsEndAt {
			t.aims = nil
			t.redrawAims = nil
		}
	}
	t.redrawAims(from.at)
	provokes := len(t.aims) > 0 && !t.aims[0].optional // only follow-ups are optional
	if provokes && withChance(rng, onlyAimedPercent) {
		steps = nil
	}
	return steps, t
}

// An aimDrawer generates the aims of tactics. If none of an aim's candidate faults is allowed, the aim gets no
// verb and [aimDrawer.tactic] drops it.
type aimDrawer struct {
	rng      *rand.Rand
	verbs    []string // the faults and operator actions that are allowed
	nodes    int
	timeLeft time.Duration // time until the fault phase ends
}

// tactic returns the aims of a random tactic that is possible with the cluster's size and the remaining time.
func (d aimDrawer) tactic() []aim {
	deck := []func() []aim{d.onNewLogOrFile}
	if d.nodes >= cluster.DefaultSize {
		deck = append(deck, d.onClusterChange, d.election, d.catchUp, d.snapshot, d.snapshot)
		if d.timeLeft > maxElectionTimeout {
			deck = append(deck, d.successiveLeaders, d.successiveLeaders, d.successiveLeaders,
				d.outage, d.staleLeader, d.staleLeader)
		}
	}
	if len(intersectNames(membershipVerbs, d.verbs)) > 0 { // if membership changes are allowed, they get half of the deck
		deck = append(deck, slices.Repeat([]func() []aim{d.reconfigure}, len(deck))...)
	}
	return slices.DeleteFunc(pick(d.rng, deck)(), func(a aim) bool { return a.verb == "" })
}

// randomDuration returns a random duration below most.
func (d aimDrawer) randomDuration(most time.Duration) time.Duration {
	return time.Duration(d.rng.Int64N(int64(most)))
}

// aim returns an aim with one of verbs. Its delay is log-uniform between 1 µs and 30 ms; for comparison, a
// packet takes about 1 ms.
func (d aimDrawer) aim(triggers []raft.Kind, victims role, verbs []string, duration time.Duration) aim {
	a := aim{triggerKinds: triggers, role: victims, faultDuration: duration,
		delay: time.Duration(math.Pow(30_000, d.rng.Float64())) * time.Microsecond}
	if verbs = intersectNames(verbs, d.verbs); len(verbs) > 0 {
		a.verb = pick(d.rng, verbs)
	}
	return a
}

// followUps returns one to three aims that may trigger in any order, each on one or two of the given kinds of
// event.
func (d aimDrawer) followUps(kinds []raft.Kind) (all []aim) {
	for range 1 + d.rng.IntN(3) {
		triggers := shuffled(d.rng, kinds)
		triggers = triggers[:1+d.rng.IntN(2)]
		victims := pick(d.rng, []role{roleActor, roleActor, rolePeer, rolePeer, roleActorAndPeer, roleBystander})
		maxDuration := pick(d.rng, []time.Duration{time.Second, maxElectionTimeout, d.timeLeft})
		a := d.aim(triggers, victims, followUpFaults, d.randomDuration(maxDuration))
		if slices.Contains(a.triggerKinds, raft.CatchUpEntry) || slices.Contains(a.triggerKinds, raft.StreamCatchUp) {
			// These events repeat during one catch-up, so skip some to hit its middle too.
			a.skipEvents = d.rng.IntN(1 + d.rng.IntN(20))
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
	depose := d.aim(leaderEvents, roleActor, handoverFaults, d.randomDuration(d.timeLeft/2))
	return append([]aim{depose}, d.followUps(electionEvents)...)
}

// catchUp makes a follower fall behind, and disturbs its catch-up.
func (d aimDrawer) catchUp() []aim {
	disconnect := d.aim(leaderEvents, roleBystander, disconnectingFaults, d.randomDuration(d.timeLeft/2))
	return append([]aim{disconnect}, d.followUps(catchUpEvents)...)
}

// snapshot makes a follower fall behind, and restarts the other members before it returns. They compact their
// logs when they stop, so the follower must catch up from snapshots, which may include changes to streams and
// consumers.
func (d aimDrawer) snapshot() []aim {
	restart := d.aim(leaderEvents, roleSurvivors, []string{"stop"}, time.Second/4)
	restart.delay = time.Second/2 + d.randomDuration(d.timeLeft/2)
	restart.endsPrevious = true
	disconnect := d.aim(leaderEvents, roleBystander, disconnectingFaults, untilEnd)
	followUps := d.followUps(slices.Concat(snapshotEvents, snapshotEvents, catchUpEvents))
	return append([]aim{disconnect, restart}, forAnyGroup(followUps...)...)
}

// successiveLeaders cuts off each new leader while it may have unreplicated entries, and lets the previous leader
// return, so that the logs diverge over several terms.
func (d aimDrawer) successiveLeaders() []aim {
	firstCut := d.aim(leaderEvents, roleMinority, silencingFaults, untilEnd)
	return slices.Concat([]aim{firstCut}, d.leaderCuts(1+d.rng.IntN(4)), d.followUps(catchUpEvents))
}

// staleLeader partitions a leader just after an append, and restarts it during the partition. The node returns
// with uncommitted entries after its snapshot.
func (d aimDrawer) staleLeader() []aim {
	restart := d.aim(leaderEvents, roleActor, []string{"stop", "stop", "kill"}, time.Second/4)
	restart.delay = d.randomDuration(maxElectionTimeout / 2)
	cut := d.aim([]raft.Kind{raft.Append}, roleActor, []string{"partition"},
		maxElectionTimeout+d.randomDuration(maxElectionTimeout/2))
	cut.delay = time.Microsecond
	return append([]aim{cut, restart}, d.followUps(catchUpEvents)...)
}

// leaderCuts returns n aims that each disable the current leader and end the previous aim's fault.
func (d aimDrawer) leaderCuts(n int) (all []aim) {
	for range n {
		triggers := pick(d.rng, [][]raft.Kind{{raft.Elected}, {raft.Append, raft.Heartbeat}, {raft.Commit}})
		victims := pick(d.rng, []role{roleActor, roleMinority})
		a := d.aim(triggers, victims, slices.Concat(silencingFaults, disconnectingFaults), untilEnd)
		a.endsPrevious = true
		all = append(all, a)
	}
	return all
}

// reconfigure changes a group's membership, sometimes while a node is unavailable. Before the change has been
// replicated, it cuts off or stops the leader, the node that joins or leaves, or both.
func (d aimDrawer) reconfigure() (all []aim) {
	if withChance(d.rng, 25) {
		verbs := slices.Concat(silencingFaults, disconnectingFaults)
		all = append(all, d.aim(leaderEvents, roleBystander, verbs, d.randomDuration(d.timeLeft)))
	}
	const noDuration = 0 // a membership change is an operator action
	change := d.aim(leaderEvents, pick(d.rng, []role{roleActor, roleBystander}), membershipVerbs, noDuration)

	victims := pick(d.rng, []role{roleActor, roleActor, roleActorAndPeer, roleActorAndPeer, roleMinority, rolePeer})
	verbs := slices.Concat(silencingFaults, silencingFaults, disconnectingFaults)
	duration := pick(d.rng, []time.Duration{d.randomDuration(maxElectionTimeout), untilEnd})
	cut := d.aim([]raft.Kind{raft.MembershipChange}, victims, verbs, duration)
	cut.skipEvents = d.rng.IntN(2) // a move adds a node, and then removes one
	return slices.Concat(all, forAnyGroup(change, cut), d.leaderCuts(d.rng.IntN(3)),
		d.followUps(slices.Concat(membershipEvents, electionEvents)))
}

// outage removes a minority that includes the leader for the rest of the fault phase, and briefly disturbs the
// following election. The remaining nodes must recover without the minority.
func (d aimDrawer) outage() []aim {
	remove := d.aim(leaderEvents, roleMinority, []string{"kill", "partition"}, untilEnd)
	trigger := pick(d.rng, electionEvents)
	victims := pick(d.rng, []role{roleActor, rolePeer})
	disturb := d.aim([]raft.Kind{trigger}, victims, disconnectingFaults, d.randomDuration(time.Second))
	return []aim{remove, disturb}
}

// onClusterChange provokes nothing. It waits for membership changes, assignments and snapshots that clients, operator
// actions or other faults cause.
func (d aimDrawer) onClusterChange() []aim {
	all := forAnyGroup(d.followUps(slices.Concat(membershipEvents, membershipEvents, snapshotEvents))...)
	all[0].skipEvents = d.rng.IntN(3)
	return all
}

// onNewLogOrFile waits for a log line or a file change of a kind that is new in this run.
func (d aimDrawer) onNewLogOrFile() []aim {
	all := forAnyGroup(d.followUps([]raft.Kind{raft.LogLine, raft.FileChange})...)
	for i := range all {
		all[i].skipEvents = d.rng.IntN(1 + d.rng.IntN(30))
	}
	return all
}
