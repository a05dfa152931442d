package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file detects replicas of a stream or consumer that have diverged, using only their counters.
//
// Replicas are read at different moments, and followers lag, so unequal counters alone prove
// nothing. But healthy replicas apply the same log and pass through the same states. Two replicas
// have diverged if no delay can explain their difference. That is easy to see in an idle stream,
// where the difference simply persists. For a busy stream, each rule under diverged uses a quantity
// that ordinary traffic cannot change, or can change in one direction only. For example, a stream
// that only appends and trims creates no holes. If one replica has 3 holes in both snapshots and
// another has none, they have diverged, however many messages arrived in between.
//
// If replicas can be shown neither to agree nor to diverge, the stream is listed as not checked.
//
// The snapshots are two readings of the cluster, about two seconds apart: "was" is the earlier state, and "now" is the
// later one. A streamView or consumerView embeds the later state, and has the earlier one in its field was. A hole, or
// interior delete, is a sequence between the first and the last that has no message.

// replicaChecks are this file's entries in the table of checks.
var replicaChecks = []check{
	{
		id: "replicas-differ", needs: serversAccess, mayBeTransient: true,
		judge:    forEachStream(replicasDiffer),
		severity: Critical, problem: "Stream replicas differ: what clients read depends on which server is the leader",
	},
	{
		id: "consumer-replicas-differ", needs: serversAccess, mayBeTransient: true,
		judge:    forEachConsumer(consumerReplicasDiffer),
		severity: Critical,
		problem:  "Consumer replicas differ: after a leader change, messages may be redelivered or skipped",
	},
	{
		id: "replica-behind", needs: accountAccess, mayBeTransient: true,
		judge:    forEachStream(replicaBehind, peerBehind),
		severity: Warning, problem: "Replicas are lagging or offline: they cannot take over if the leader fails",
	},
}

// firstSeq returns the first sequence, or Last+1 for an empty stream. Servers report the first
// sequence of an empty stream in several ways.
func (a streamState) firstSeq() uint64 {
	if a.Msgs == 0 {
		return a.Last + 1
	}
	return a.First
}

// interiorDeletes returns the number of holes.
func (a streamState) interiorDeletes() uint64 { return subOrZero(a.Last+1, a.firstSeq()+a.Msgs) }

// removed returns the number of sequences up to the last that have no message. It never decreases.
func (a streamState) removed() uint64 { return subOrZero(a.Last, a.Msgs) }

// sameRange reports whether a and b have the same first sequence, last sequence and message count.
func (a streamState) sameRange(b streamState) bool {
	return a.Msgs == b.Msgs && a.firstSeq() == b.firstSeq() && a.Last == b.Last
}

// equals is like sameRange, but also compares the values that depend on content: bytes, subjects
// and the last timestamp. The timestamp is ignored if there are holes, because the last message may
// have been deleted, and its time is then unreliable.
func (a streamState) equals(b streamState) bool {
	switch {
	case !a.sameRange(b):
		return false
	case a.Msgs == 0:
		return true
	case a.Bytes != b.Bytes || a.Subjects != b.Subjects:
		return false
	}
	timeUnreliable := a.interiorDeletes() > 0 || a.LastTime == 0 || b.LastTime == 0
	return timeUnreliable || a.LastTime == b.LastTime
}

// subOrZero returns a-b, or 0 if b is greater than a.
func subOrZero(a, b uint64) uint64 { return a - min(a, b) }

// removesOnAck reports whether acks remove messages.
func (c *streamConfig) removesOnAck() bool {
	return c.Retention == "interest" || c.Retention == "workqueue"
}

// deletesInterior reports whether normal use of the stream removes messages other than the oldest.
func (c *streamConfig) deletesInterior() bool {
	return c.removesOnAck() || c.MaxMsgsPer > 0 || c.AllowRollup || c.AllowTTL || c.AllowSchedules
}

// removesIndependently reports whether each replica removes messages at its own time, in response
// to acks or timers, instead of at a fixed position in the stream's log.
func (c *streamConfig) removesIndependently() bool {
	return c.removesOnAck() || c.MaxAge > 0 || c.AllowTTL
}

// replicaView is the state of one server's replica in two snapshots.
type replicaView struct {
	node     string
	was, now streamState
}

func (r replicaView) unchanged() bool { return r.now.sameRange(r.was) }

// replicaViews returns the replicas that are in both snapshots, except those on servers that the
// leader no longer lists as members.
func (v streamView) replicaViews() (out []replicaView) {
	for _, r := range v.ReportedReplicas {
		membersKnown := v.Group != nil && v.snap.reportedByLeader(v.Group)
		member := !membersKnown || isLeader(v.Group, r.Node) || v.Group.peer(r.Node) != nil
		if old := v.was.replicaOn(r.Node); old != nil && member {
			out = append(out, replicaView{node: r.Node, was: old.State, now: r.State})
		}
	}
	return out
}

// replicaOn returns the stream's replica on the named server, or nil.
func (st *stream) replicaOn(node string) *replica {
	if i := slices.IndexFunc(st.ReportedReplicas, func(r replica) bool { return r.Node == node }); i >= 0 {
		return &st.ReportedReplicas[i]
	}
	return nil
}

// consumer returns the same server's replica of the named consumer, or nil. r may be nil.
func (r *replica) consumer(name string) *consumerInfo {
	if r != nil {
		byName := func(c consumerInfo, name string) int { return cmp.Compare(c.Name, name) }
		if i, ok := slices.BinarySearchFunc(r.Consumers, name, byName); ok {
			return &r.Consumers[i]
		}
	}
	return nil
}

// catchingUp reports whether the leader knows that node lacks log entries, or node is a peer in a
// group that is being scaled or moved.
func (g *raftGroup) catchingUp(node string) bool {
	p := g.peer(node)
	return p != nil && (p.Lag > 0 || g.Desired != nil)
}

// diverged reports whether two replicas differ in a way that no delay can explain.
func (v streamView) diverged(a, b replicaView) bool {
	switch {
	case a.now.equals(b.now) || a.was.equals(b.was):
		return false
	case a.unchanged() && b.unchanged(): // idle, so the difference is not due to messages in flight
		return !v.Group.catchingUp(a.node) && !v.Group.catchingUp(b.node)
	case a.now.Last < b.was.Last || b.now.Last < a.was.Last:
		return false // one replica is lagging, which replicaBehind reports
	}
	return v.holesDiffer(a, b) ||
		v.keepsRemovedMessages(a, b) || v.keepsRemovedMessages(b, a) ||
		v.constantDifference(a, b) ||
		v.lacksKeys(a, b) || v.lacksKeys(b, a)
}

// holesDiffer reports whether two replicas have constant but different numbers of holes. It applies
// to streams that only append and trim, whatever their write rate.
func (v streamView) holesDiffer(a, b replicaView) bool {
	steady := func(r replicaView) bool { return r.now.interiorDeletes() == r.was.interiorDeletes() }
	// If the first sequence moves although there are no limits, a client may be deleting the messages
	// that it has read. That leaves a few short-lived holes, so the rule does not apply.
	trimmed := v.Config.MaxAge > 0 || v.Config.MaxMsgs > 0 || v.Config.MaxBytes > 0 || a.now.First == a.was.First
	return !v.Config.deletesInterior() && trimmed && steady(a) && steady(b) &&
		a.now.interiorDeletes() != b.now.interiorDeletes()
}

// keepsRemovedMessages reports whether a has advanced beyond b's previous state, but still has
// messages that b had already removed in that state.
func (v streamView) keepsRemovedMessages(a, b replicaView) bool {
	if a.now.Last <= b.was.Last {
		return false
	}
	if !v.Config.removesIndependently() {
		return a.now.removed() < b.was.removed() || a.now.firstSeq() < b.was.firstSeq()
	}
	// Here a may simply be removing messages later than b. That is ruled out if a's oldest message has
	// stayed in place between the snapshots and is not just about to expire.
	expiring := v.Config.MaxAge > 0 && (v.now().since(a.now.FirstTime)-v.Config.MaxAge).Abs() < expiryGrace
	return !expiring && a.now.firstSeq() == a.was.firstSeq() &&
		(a.now.firstSeq() < b.was.firstSeq() || a.now.removed() < b.was.removed())
}

// constantDifference reports whether two replicas were at the same last sequence in both snapshots,
// so that lag is ruled out, and differed both times: in content, or by the same number of messages.
// The caller has established that their states were unequal in both snapshots.
func (v streamView) constantDifference(a, b replicaView) bool {
	// The same sequences but unequal states: the bytes, subjects or last timestamps differ.
	if a.now.sameRange(b.now) && a.was.sameRange(b.was) && !v.Config.removesOnAck() {
		return true
	}
	deleting := !v.Config.deletesInterior() && a.now.removed() != a.was.removed()
	advancedTogether := a.now.Last > a.was.Last && a.now.Last == b.now.Last && a.was.Last == b.was.Last
	sameDifference := a.now.Msgs-b.now.Msgs == a.was.Msgs-b.was.Msgs // also right if both wrap around
	return !v.Config.removesIndependently() && !deleting && advancedTogether && sameDifference
}

// lacksKeys reports whether a has advanced beyond b's previous state, but has fewer subjects than b
// had then. It applies to key-value buckets, whatever their write rate, because neither an update
// nor a delete marker removes a subject. It does not apply if either replica's subject count fell
// between the snapshots.
func (v streamView) lacksKeys(a, b replicaView) bool {
	c := &v.Config
	evicts := c.Discard != "new" && (c.MaxMsgs > 0 || c.MaxBytes > 0)
	keepsKeys := c.MaxMsgsPer > 0 && !c.removesIndependently() && !evicts
	neitherShrank := a.was.Subjects <= a.now.Subjects && b.was.Subjects <= b.now.Subjects
	return keepsKeys && neitherShrank && a.now.Last > b.was.Last && a.now.Subjects < b.was.Subjects
}

// replicasAgree reports whether the counters give reason to believe that two replicas have the same
// messages. It is not the negation of diverged: for a busy stream, both can be false.
func (v streamView) replicasAgree(a, b replicaView) bool {
	if a.now.equals(b.now) || a.was.equals(b.was) {
		return true
	}
	sameKeyCount := v.Config.MaxMsgsPer > 0 && a.now.Msgs == b.now.Msgs && a.now.Subjects == b.now.Subjects
	if sameKeyCount {
		return true
	}
	sameHoles := a.now.interiorDeletes() == b.now.interiorDeletes() &&
		(a.now.interiorDeletes() == 0 || !v.Config.deletesInterior())
	// Each replica has by now removed the old messages that the other had removed before.
	trimmedAlike := a.now.firstSeq() >= b.was.firstSeq() && b.now.firstSeq() >= a.was.firstSeq()
	return sameHoles && trimmedAlike
}

// replicasDiffer compares every pair of the stream's replicas. Any inequality requests a second
// snapshot, even without a violation, because the rules for busy streams need two states.
func replicasDiffer(v streamView) []violation {
	replicas := v.replicaViews()
	conflicts := map[string]int{}
	undecided := false
	for i, a := range replicas {
		for _, b := range replicas[:i] {
			if v.diverged(a, b) {
				conflicts[a.node]++
				conflicts[b.node]++
			}
			undecided = undecided || !v.replicasAgree(a, b)
			if !a.now.equals(b.now) {
				v.snap.needsSecondSnapshot = true
			}
		}
	}
	if len(conflicts) > 0 {
		mayBeHarmless := v.mayStillBeStoring(replicas) || slices.ContainsFunc(replicas, v.racedConsumerCreation)
		return demoteToWarningIf(mayBeHarmless, v.divergenceViolation(replicas, conflicts))
	}
	if undecided {
		v.snap.recordSkipped("small differences between the replicas of "+v.snap.label(v.stream),
			"another run of the check when there are fewer writes")
	}
	return nil
}

// mayStillBeStoring reports whether the replicas differ only by recent messages that a slow disk
// may still store.
func (v streamView) mayStillBeStoring(replicas []replicaView) bool {
	recentWrite := v.now().since(v.State.LastTime) < stallThreshold
	endsElsewhere := func(r replicaView) bool { return r.now.Last != v.State.Last }
	differsOtherwise := func(r replicaView) bool {
		return !r.unchanged() || r.now.interiorDeletes() != v.State.interiorDeletes()
	}
	return recentWrite && slices.ContainsFunc(replicas, endsElsewhere) && !slices.ContainsFunc(replicas, differsOtherwise)
}

// racedConsumerCreation reports whether the oldest message in a replica of an interest stream
// arrived while a consumer was being created, and that consumer's ack floor has since passed it.
// Each replica decides for itself whether there was interest in such a message, so they can
// disagree.
func (v streamView) racedConsumerCreation(r replicaView) bool {
	return v.Config.Retention == "interest" && slices.ContainsFunc(v.Consumers, func(c consumerInfo) bool {
		return r.now.FirstTime.since(c.Created).Abs() < time.Second && c.AckFloor.Stream >= r.now.First
	})
}

const (
	// withServer supplies the name for SERVER in these texts.
	fixResyncReplica = "while the other servers are healthy, stop SERVER, move the directories of the stream and its " +
		"Raft group out of the store (`nats stream info STREAM` shows the group's name), and start the server again; it " +
		"then resyncs the stream"
	fixCompareReplicas = "back up the stream's directory on each server, then find out which replica is correct; " +
		"SERVER has the most messages, and you can make it the leader with " +
		"`nats stream cluster step-down STREAM --preferred SERVER`"
)

// divergenceViolation describes diverged replicas. conflicts maps each server to the number of
// replicas from which it has diverged. Resyncing a replica discards its data, so that is advised
// only if all other replicas agree with each other and one of them has more messages.
func (v streamView) divergenceViolation(replicas []replicaView, conflicts map[string]int) []violation {
	outlier := slices.MaxFunc(replicas, func(a, b replicaView) int {
		return cmp.Compare(conflicts[a.node], conflicts[b.node])
	})
	fullest := slices.MaxFunc(replicas, func(a, b replicaView) int { return cmp.Compare(a.now.Msgs, b.now.Msgs) })
	othersAgree := len(replicas) > 2 && !slices.ContainsFunc(replicas, func(r replicaView) bool {
		return r != outlier && conflicts[r.node] != 1 // one conflict: that with the outlier
	})
	var states []string
	for _, r := range replicas {
		text := fmt.Sprintf("%s has %s (%d to %d)", r.node, count(r.now.Msgs, "message", "messages"), r.now.First,
			r.now.Last)
		// If all replicas have the same range, show the counters in which they may differ.
		if !slices.ContainsFunc(replicas, func(other replicaView) bool { return !other.now.sameRange(r.now) }) {
			text += fmt.Sprintf(" with %s on %s, last written at %v", count(r.now.Bytes, "byte", "bytes"),
				count(r.now.Subjects, "subject", "subjects"), r.now.LastTime)
		}
		states = append(states, text)
	}
	if othersAgree && outlier.now.Msgs < fullest.now.Msgs {
		return withServer(outlier.node, newViolations(fixResyncReplica, "%s", strings.Join(states, ", ")))
	}
	return withServer(fullest.node, newViolations(fixCompareReplicas, "%s", strings.Join(states, ", ")))
}

// consumerReplicasDiffer compares each follower of a consumer with the consumer leader. It mainly
// compares delivery counts, not stream sequences, because each replica skips holes and filtered
// subjects at its own pace. Pending acks can differ harmlessly too: only the leader drops a
// delivery that ends without an ack, because its message was removed or reached max_deliver.
func consumerReplicasDiffer(c consumerView) (out []violation) {
	const fix = "if the difference persists, restart SERVER while the other servers are healthy; if that does not " +
		"help, note the ack floor (`nats consumer info STREAM CONSUMER`) and recreate the consumer from there"
	for _, r := range c.stream.ReportedReplicas {
		follower := followerView{node: r.Node, now: r.consumer(c.Name),
			was: c.stream.was.replicaOn(r.Node).consumer(c.Name)}
		isFollower := follower.now != nil && follower.was != nil && c.Group.peer(r.Node) != nil
		consumerWasReset := c.Delivered.Consumer < c.was.Delivered.Consumer
		if !isFollower || consumerWasReset {
			continue
		}
		if differs, mayBeHarmless := follower.differsFrom(c); differs {
			out = append(out, demoteToWarningIf(mayBeHarmless, withServer(r.Node,
				newViolations(fix, "%s has %s, but the leader %s has %s",
					r.Node, follower.now.describeProgress(), c.Group.Leader, c.describeProgress())))...)
		}
	}
	return out
}

// followerView is one follower's replica of a consumer in two snapshots.
type followerView struct {
	node     string
	was, now *consumerInfo
}

// differsFrom reports whether the follower differs from the consumer leader, and if so, whether the
// difference may be harmless. For example, if the leader's delivery count went from 10 to 12, a follower
// that stayed at 8 is stuck, and a follower that was at 13 or more both times is ahead.
func (f followerView) differsFrom(leader consumerView) (differs, mayBeHarmless bool) {
	stoodStill := f.now.sameProgress(f.was)
	stuck := stoodStill && f.now.Delivered.Consumer < leader.was.Delivered.Consumer
	ahead := min(f.was.Delivered.Consumer, f.now.Delivered.Consumer) > leader.Delivered.Consumer

	bothIdle := stoodStill && leader.sameProgress(leader.was)
	nothingDropped := leader.stream.State.removed() == 0 && leader.Config.MaxDeliver <= 0
	// A delivery that reached max_deliver stays pending on followers only, so consumers with that limit are exempt.
	acksDiffer := bothIdle && f.now.AckPending != leader.AckPending && leader.Config.MaxDeliver <= 0
	positionsComparable := nothingDropped && len(leader.Config.filters()) == 0 && leader.Delivered.Consumer > 0
	positionDiffers := bothIdle && positionsComparable && f.now.Delivered.Stream != leader.Delivered.Stream
	if !stuck && !ahead && !acksDiffer && !positionDiffers {
		return false, false
	}

	stuckBriefly := stuck && leader.timeSince(f.now.lastActive()) < stallThreshold
	leaderMayHaveDropped := !stuck && !ahead && !nothingDropped
	return true, leader.Group.catchingUp(f.node) || stuckBriefly || leaderMayHaveDropped
}

// sameProgress reports whether the consumer has neither delivered a message nor received an ack
// since the state old.
func (c *consumerInfo) sameProgress(old *consumerInfo) bool {
	return c.Delivered.Consumer == old.Delivered.Consumer && c.AckFloor.Consumer == old.AckFloor.Consumer &&
		c.AckPending == old.AckPending
}

func (c *consumerInfo) describeProgress() string {
	return fmt.Sprintf("%s up to sequence %d (%d unacknowledged)", count(c.Delivered.Consumer, "delivery", "deliveries"),
		c.Delivered.Stream,
		c.AckPending)
}
