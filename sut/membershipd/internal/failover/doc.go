// Package failover elects new Raft leaders as soon as a quorum has lost the old ones.
//
// # The problem
//
// nats-server starts an election when a group's timer of 4 to 9 s expires, and waits as long again after a
// split vote. Writes stall for that long even when it is obvious that the leader's process has died.
//
// # The approach
//
// One failure detector per node watches the routes to the other nodes, and its verdicts drive all Raft groups:
//
//	routes close, or stay silent ──> the peer is lost                         detector.go
//	  ├─ this node follows the peer ──> ask the other members: the pre-vote   poll.go, passive.go
//	  │    ├─ a quorum has no leader ──> the best log campaigns at once       prevote.go, election.go
//	  │    └─ otherwise ──> postpone the election timer and keep the term
//	  └─ this node leads
//	       ├─ the lost peers form a quorum ──> step down                      elector.go
//	       └─ another member still hears the lost peer ──> hand over to it    handover.go
//
// A follower that is cut off postpones its election timer, so that it does not depose a healthy leader when it
// returns. A group that has no leader at all, as after a cold start, goes through the same pre-vote. Whenever a
// pre-vote cannot decide, nats-server's own timer applies.
//
// A member whose log is empty or in memory may not know of a newly added member. It therefore polls all nodes,
// and gives a node with a newer log 30 s to become the leader.
//
// Three workarounds also live here. They truncate a deposed leader's uncommitted entries in one step
// (conflict.go), retry a stalled catch-up early (catchup.go), and keep a busy route open although its pongs are
// late (backlog.go).
//
// # Invariants
//
// Failover only changes when election timers expire and when leaders step down. Raft is safe whenever these
// happen, so a wrong verdict costs availability but no data. The exception is conflict.go, which changes a
// follower's log, and removes only entries that the current leader does not have.
//
// # Terms
//
//   - A node is a server of the cluster, identified by its Raft peer ID. A peer is another node.
//   - A member is a node's part in one Raft group, which nats-server calls a RaftNode.
//   - A peer is silent when no message has arrived from it for an adaptive timeout. It is no longer polled, but
//     keeps its leaderships.
//   - A peer is lost when its last route has closed, or when it has been silent for [Config.After].
//   - A pre-vote is a poll of a group's members that changes no Raft state. A ballot is one member's answer.
//   - A turn is the time allowed for one election. Members campaign in an agreed order, one turn apart.
//   - A passive node answers no pre-votes, because it runs an older release or has fast failover turned off.
//   - An outsider is a node that runs a group, but is missing from the asking member's list of members.
package failover
