//go:build !wasip1

package explore

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/planner"
	"github.com/unibus/unibus/scenarios/internal/raft"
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
		"slow-fsync", "write-error", "fsync-error", "disk-full", "wipe", "drop-inbound", "drop-outbound"})
)

// Moments for aims.
var (
	leading    = []raft.Kind{raft.Append, raft.Commit, raft.Heartbeat}
	electing   = []raft.Kind{raft.Campaign, raft.Vote, raft.Vote, raft.Elected, raft.Elected, raft.Commit}
	catchingUp = []raft.Kind{raft.CatchUp, raft.CatchUpEntry, raft.CaughtUp, raft.Truncation}
	installing = []raft.Kind{raft.SnapshotSent, raft.SnapshotWrite, raft.StreamCatchUp}
	changing   = []raft.Kind{raft.MembershipChange, raft.Join, raft.Transfer}
)

// drawAimed is [draw], with a tactic in some runs. A tactic that makes its own moments often goes
// without other faults, which would spoil them.
func drawAimed(sp planner.Space, m moment, seed uint64) ([]engine.StepSpec, *tactic) {
	steps, rng := draw(sp, m, seed), rand.New(rand.NewPCG(seed, 2))
	left := time.Duration(m.run.FaultsFor - m.at)
	if len(sp.Topology.Members()) < cluster.DefaultSize || left < time.Second || !draws(rng, aimedPercent) {
		return steps, nil
	}
	d := aimDrawer{rng, sp.Possible(), left}
	t := &tactic{space: sp, rng: rng, from: m.at + Offset(d.upTo(left/5)),
		group: pick(rng, []string{"_meta_", "S-", "S-", "C-", "", ""})}
	provoking := []func() []aim{d.election, d.catchUp, d.snapshot}
	if left > election {
		provoking = append(provoking, d.chain, d.chain, d.chain, d.chain, d.outage, d.outage)
	}
	if draws(rng, 20) {
		t.aims, t.group = d.ambush(), ""
	} else if t.aims = pick(rng, provoking)(); t.aims[0].verb != "" && draws(rng, 60) {
		steps = nil
	}
	if t.aims[0].verb == "stop" && t.aims[0].role == actor && t.group == "_meta_" && !sp.NoSystem &&
		slices.Contains(d.verbs, "step-down") {
		t.aims[0].verb = "step-down"
	}
	t.aims = slices.DeleteFunc(t.aims, func(a aim) bool { return a.verb == "" })
	return steps, t
}

// An aimDrawer draws the aims of tactics. An aim has no verb if none of its faults is allowed.
type aimDrawer struct {
	rng   *rand.Rand
	verbs []string
	left  time.Duration // until the faults end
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

// strikes draws up to three aims, each at one or two of some moments.
func (d aimDrawer) strikes(at []raft.Kind) (all []aim) {
	for range 1 + d.rng.IntN(3) {
		a := d.aim(shuffled(d.rng, at)[:1+d.rng.IntN(2)], pick(d.rng, []role{actor, actor, peer, peer, bystander}),
			striking, d.upTo(pick(d.rng, []time.Duration{time.Second, d.left})))
		if slices.Contains(a.at, raft.CatchUpEntry) || slices.Contains(a.at, raft.StreamCatchUp) {
			a.skip = d.rng.IntN(1 + d.rng.IntN(20))
		}
		all = append(all, a)
	}
	return all
}

// election stops a leader, which hands over at once, and disturbs the elections that follow.
func (d aimDrawer) election() []aim {
	return append([]aim{d.aim(leading, actor, []string{"stop"}, d.upTo(d.left/2))}, d.strikes(electing)...)
}

// catchUp lets a follower fall behind, and disturbs its way back.
func (d aimDrawer) catchUp() []aim {
	return append([]aim{d.aim(leading, bystander, dropping, d.upTo(d.left/2))}, d.strikes(catchingUp)...)
}

// snapshot also restarts the other members meanwhile. They compact their logs when they stop.
func (d aimDrawer) snapshot() []aim {
	behind := time.Second/2 + d.upTo(d.left/4)
	restart := d.aim(leading, survivors, []string{"stop"}, time.Second/4)
	restart.delay = behind
	return append([]aim{d.aim(leading, bystander, dropping, behind+time.Second), restart}, d.strikes(installing)...)
}

// chain cuts off each new leader with entries that nobody else has, and lets the one before it
// return. So logs diverge over several terms.
func (d aimDrawer) chain() []aim {
	all := []aim{d.aim(leading, minority, silencing, forGood)}
	for range 1 + d.rng.IntN(4) {
		a := d.aim(pick(d.rng, [][]raft.Kind{{raft.Elected}, {raft.Append, raft.Heartbeat}, {raft.Commit}}),
			pick(d.rng, []role{actor, minority}), slices.Concat(silencing, dropping), forGood)
		a.relieves = true
		all = append(all, a)
	}
	return append(all, d.strikes(catchingUp)...)
}

// outage takes the leader and a minority away for good, and briefly disturbs the others' election.
// They must go on alone.
func (d aimDrawer) outage() []aim {
	return []aim{d.aim(leading, minority, []string{"kill", "partition"}, forGood),
		d.aim([]raft.Kind{pick(d.rng, electing)}, pick(d.rng, []role{actor, peer}), dropping, d.upTo(time.Second))}
}

// ambush waits for what clients, operators and the other faults bring about.
func (d aimDrawer) ambush() []aim {
	all := d.strikes(slices.Concat(changing, installing))
	all[0].at, all[0].skip = pick(d.rng, [][]raft.Kind{changing[:1], changing, installing}), d.rng.IntN(3)
	return all
}
