package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

var replicaChecks = []check{
	{
		id: "replicas-differ", about: "differences between replicas", needs: serversAccess, passes: true,
		judge:    ofStreams(replicasDiffer),
		severity: Critical, problem: "Replicas differ: what clients read depends on the leader",
	},
	{
		id: "consumer-replicas-differ", about: "replicas of consumers", needs: serversAccess, passes: true,
		judge:    ofConsumers(consumerReplicasDiffer),
		severity: Critical, problem: "Replicas of consumers differ: the next leader repeats or skips messages",
	},
	{
		id: "replica-behind", about: "replicas that are behind", needs: accountAccess, passes: true,
		judge:    ofStreams(replicaBehind, peerBehind),
		severity: Warning, problem: "Replicas are behind or gone: they cannot take over",
	},
}

// oldest is the first sequence. Servers report that of an empty stream in several ways.
func (a state) oldest() uint64 {
	if a.Msgs == 0 {
		return a.Last + 1
	}
	return a.First
}

// holes counts the sequences between the first and the last that have no message.
func (a state) holes() uint64 { return excess(a.Last+1, a.oldest()+a.Msgs) }

// removed counts all sequences without a message. It only grows.
func (a state) removed() uint64 { return excess(a.Last, a.Msgs) }

// holds compares the number of messages, and their range.
func (a state) holds(b state) bool {
	return a.Msgs == b.Msgs && a.oldest() == b.oldest() && a.Last == b.Last
}

// equals also compares what tells of the content. The time of a deleted message is not reliable.
func (a state) equals(b state) bool {
	switch {
	case !a.holds(b):
		return false
	case a.Msgs == 0:
		return true
	case a.Bytes != b.Bytes || a.Subjects != b.Subjects:
		return false
	}
	timeUnreliable := a.holes() > 0 || a.LastTime == 0 || b.LastTime == 0
	return timeUnreliable || a.LastTime == b.LastTime
}

// excess is a-b, or 0 if b is greater.
func excess(a, b uint64) uint64 { return a - min(a, b) }

// consumed reports whether acks remove messages.
func (c *streamConfig) consumed() bool {
	return c.Retention == "interest" || c.Retention == "workqueue"
}

// makesHoles reports whether ordinary use removes other messages than the oldest.
func (c *streamConfig) makesHoles() bool {
	return c.consumed() || c.MaxMsgsPer > 0 || c.AllowRollup || c.AllowTTL || c.AllowSchedules
}

// removesLocally reports whether each replica removes messages at its own time.
func (c *streamConfig) removesLocally() bool { return c.consumed() || c.MaxAge > 0 || c.AllowTTL }

// track is a replica at both looks.
type track struct {
	node     string
	was, now state
}

func (t track) still() bool { return t.now.holds(t.was) }

// tracks leaves out replicas that were seen only once, and those of former members.
func (v streamView) tracks() (out []track) {
	for _, r := range v.Copies {
		member := v.Group == nil || !v.s.led(v.Group) || leads(v.Group, r.Node) || v.Group.peer(r.Node) != nil
		if old := v.was.copyOn(r.Node); old != nil && member {
			out = append(out, track{r.Node, old.State, r.State})
		}
	}
	return out
}

func (st *stream) copyOn(node string) *replica {
	if i := slices.IndexFunc(st.Copies, func(r replica) bool { return r.Node == node }); i >= 0 {
		return &st.Copies[i]
	}
	return nil
}

// consumer returns the node's replica of a consumer, or nil. r may be nil.
func (r *replica) consumer(name string) *consumerInfo {
	if r != nil {
		byName := func(c consumerInfo, name string) int { return cmp.Compare(c.Name, name) }
		if i, ok := slices.BinarySearchFunc(r.Consumers, name, byName); ok {
			return &r.Consumers[i]
		}
	}
	return nil
}

// catchingUp reports whether the leader knows that a member lacks entries of the log.
func (g *group) catchingUp(node string) bool {
	p := g.peer(node)
	return p != nil && (p.Lag > 0 || g.Desired != nil)
}

// diverged reports whether no delay explains the difference between two replicas. Healthy replicas
// pass through the same states.
func (v streamView) diverged(a, b track) bool {
	switch {
	case a.now.equals(b.now) || a.was.equals(b.was):
		return false
	case a.still() && b.still():
		return !v.Group.catchingUp(a.node) && !v.Group.catchingUp(b.node)
	case a.now.Last < b.was.Last || b.now.Last < a.was.Last:
		return false // one is behind
	}
	return v.holesDiffer(a, b) || v.keeps(a, b) || v.keeps(b, a) || v.offset(a, b) || v.lacksKeys(a, b) ||
		v.lacksKeys(b, a)
}

// holesDiffer decides for streams that only append and trim, at any rate.
func (v streamView) holesDiffer(a, b track) bool {
	steady := func(t track) bool { return t.now.holes() == t.was.holes() }
	// A client that deletes the messages it has read leaves a few holes near a moving start.
	trimmed := v.Config.MaxAge > 0 || v.Config.MaxMsgs > 0 || v.Config.MaxBytes > 0 || a.now.First == a.was.First
	return !v.Config.makesHoles() && trimmed && steady(a) && steady(b) && a.now.holes() != b.now.holes()
}

// keeps reports whether a has passed the earlier state of b, and still has what b lacked then.
func (v streamView) keeps(a, b track) bool {
	if a.now.Last <= b.was.Last {
		return false
	}
	if !v.Config.removesLocally() {
		return a.now.removed() < b.was.removed() || a.now.oldest() < b.was.oldest()
	}
	// While a's oldest message stays, neither its timer nor its consumers are merely late.
	expiring := v.Config.MaxAge > 0 && (v.now().since(a.now.FirstTime)-v.Config.MaxAge).Abs() < expiryGrace
	return !expiring && a.now.oldest() == a.was.oldest() &&
		(a.now.oldest() < b.was.oldest() || a.now.removed() < b.was.removed())
}

// offset reports whether two replicas were at the same sequence twice, with the same difference.
func (v streamView) offset(a, b track) bool {
	if a.now.holds(b.now) && a.was.holds(b.was) && !v.Config.consumed() {
		return true
	}
	deleting := !v.Config.makesHoles() && a.now.removed() != a.was.removed()
	return !v.Config.removesLocally() && !deleting && a.now.Last > a.was.Last && a.now.Last == b.now.Last &&
		a.was.Last == b.was.Last && a.now.Msgs-b.now.Msgs == a.was.Msgs-b.was.Msgs
}

// lacksKeys decides for buckets at any rate: an update or a delete marker never removes a key.
func (v streamView) lacksKeys(a, b track) bool {
	c := &v.Config
	full := c.Discard != "new" && (c.MaxMsgs > 0 || c.MaxBytes > 0)
	return c.MaxMsgsPer > 0 && !c.removesLocally() && !full && a.now.Last > b.was.Last &&
		a.was.Subjects <= a.now.Subjects && a.now.Subjects < b.was.Subjects && b.was.Subjects <= b.now.Subjects
}

// agree reports whether two replicas were seen to have the same messages.
func (v streamView) agree(a, b track) bool {
	if a.now.equals(b.now) || a.was.equals(b.was) {
		return true
	}
	bucket := v.Config.MaxMsgsPer > 0 && a.now.Msgs == b.now.Msgs && a.now.Subjects == b.now.Subjects
	if bucket {
		return true
	}
	sameHoles := a.now.holes() == b.now.holes() && (a.now.holes() == 0 || !v.Config.makesHoles())
	return sameHoles && a.now.oldest() >= b.was.oldest() && b.now.oldest() >= a.was.oldest()
}

func replicasDiffer(v streamView) []violation {
	all := v.tracks()
	conflicts, undecided := map[string]int{}, false
	for i, a := range all {
		for _, b := range all[:i] {
			if v.diverged(a, b) {
				conflicts[a.node]++
				conflicts[b.node]++
			}
			undecided = undecided || !v.agree(a, b)
			v.s.again = v.s.again || !a.now.equals(b.now)
		}
	}
	if len(conflicts) > 0 {
		return doubtful(v.stalling(all) || slices.ContainsFunc(all, v.raced), v.repair(all, conflicts))
	}
	if undecided {
		v.s.skip("small differences between the replicas of "+v.s.label(v.stream), "a moment with fewer writes")
	}
	return nil
}

// stalling reports whether the replicas differ only by messages that a slow disk may still store.
func (v streamView) stalling(all []track) bool {
	return v.now().since(v.State.LastTime) < maxStall &&
		slices.ContainsFunc(all, func(t track) bool { return t.now.Last != v.State.Last }) &&
		!slices.ContainsFunc(all, func(t track) bool { return !t.still() || t.now.holes() != v.State.holes() })
}

// raced reports whether a replica's oldest message arrived while a consumer was created, which has
// passed it. Each replica of an interest stream decides by itself whether to keep such a message.
func (v streamView) raced(t track) bool {
	return v.Config.Retention == "interest" && slices.ContainsFunc(v.Consumers, func(c consumerInfo) bool {
		return t.now.FirstTime.since(c.Created).Abs() < time.Second && c.AckFloor.Stream >= t.now.First
	})
}

const (
	fixReplica = "while the other servers are healthy, stop SERVER, move the stream's directory and that of its Raft " +
		"group out of the store (`nats stream info STREAM` names the group), and start it: it copies the stream again"
	fixUnclear = "copy the stream's directory on each server, and find out which replica is right; SERVER has the " +
		"most messages, and leads after `nats stream cluster step-down STREAM --preferred SERVER`"
)

// repair advises replacing a replica only if all others agree, and it has no more than they have.
func (v streamView) repair(all []track, conflicts map[string]int) []violation {
	odd := slices.MaxFunc(all, func(a, b track) int { return cmp.Compare(conflicts[a.node], conflicts[b.node]) })
	fullest := slices.MaxFunc(all, func(a, b track) int { return cmp.Compare(a.now.Msgs, b.now.Msgs) })
	alone := len(all) > 2 && !slices.ContainsFunc(all, func(t track) bool { return t != odd && conflicts[t.node] != 1 })
	var states []string
	for _, t := range all {
		text := fmt.Sprintf("%s has %d (%d to %d)", t.node, t.now.Msgs, t.now.First, t.now.Last)
		if !slices.ContainsFunc(all, func(o track) bool { return !o.now.holds(t.now) }) {
			text += fmt.Sprintf(" with %d bytes on %d subjects until %v", t.now.Bytes, t.now.Subjects, t.now.LastTime)
		}
		states = append(states, text)
	}
	if alone && odd.now.Msgs < fullest.now.Msgs {
		return onServer(odd.node, violated(fixReplica, "%s", strings.Join(states, ", ")))
	}
	return onServer(fullest.node, violated(fixUnclear, "%s", strings.Join(states, ", ")))
}

// consumerReplicasDiffer counts deliveries, since each replica passes over holes and other subjects
// at its own pace. Only the leader drops a delivery that has ended without an ack.
func consumerReplicasDiffer(c consumerView) (out []violation) {
	const fix = "if it stays so, restart SERVER while the others are healthy; failing that, note the ack floor " +
		"(`nats consumer info STREAM CONSUMER`) and create the consumer again from there"
	for _, r := range c.of.Copies {
		now, was := r.consumer(c.Name), c.of.was.copyOn(r.Node).consumer(c.Name)
		if now == nil || was == nil || c.Group.peer(r.Node) == nil || c.Delivered.Consumer < c.was.Delivered.Consumer {
			continue // not a follower, or the consumer was reset
		}
		stuck := now.at(was) && now.Delivered.Consumer < c.was.Delivered.Consumer
		ahead := min(was.Delivered.Consumer, now.Delivered.Consumer) > c.Delivered.Consumer
		still := now.at(was) && c.at(c.was)
		whole := c.of.State.removed() == 0 && c.Config.MaxDeliver <= 0
		acks := still && now.AckPending != c.AckPending && c.Config.MaxDeliver <= 0
		place := still && whole && len(c.Config.filters()) == 0 && c.Delivered.Consumer > 0 &&
			now.Delivered.Stream != c.Delivered.Stream
		if stuck || ahead || acks || place {
			stuckBriefly := stuck && c.age(now.lastUsed()) < maxStall
			leaderMayHaveDropped := !stuck && !ahead && !whole
			doubt := c.Group.catchingUp(r.Node) || stuckBriefly || leaderMayHaveDropped
			out = append(out, doubtful(doubt, onServer(r.Node, violated(fix, "%s has %s, the leader %s has %s",
				r.Node, now.progress(), c.Group.Leader, c.progress())))...)
		}
	}
	return out
}

// at reports whether the consumer has neither delivered nor taken an ack since it was old.
func (c *consumerInfo) at(old *consumerInfo) bool {
	return c.Delivered.Consumer == old.Delivered.Consumer && c.AckFloor.Consumer == old.AckFloor.Consumer &&
		c.AckPending == old.AckPending
}

func (c *consumerInfo) progress() string {
	return fmt.Sprintf("%d deliveries up to sequence %d (%d unacknowledged)", c.Delivered.Consumer, c.Delivered.Stream,
		c.AckPending)
}
