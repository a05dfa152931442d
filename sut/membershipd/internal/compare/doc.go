// Package compare finds replicas of a stream or consumer that differ although they have applied the same Raft log,
// and resyncs them.
//
// Raft keeps the replicas' logs equal, but never checks the messages in their stores. After a lost file or a bug in
// nats-server, one replica can hold different messages than its peers, and nothing would notice. The section
// "Replicas differ" of docs/troubleshoot.md tells operators what to do.
//
// # Approach
//
// Every node runs one Comparer. For each of its replicas, the Comparer runs a check after a start, a catch-up or a
// configuration update, and every 30 seconds if the replica has changed:
//
//  1. It asks all replicas which sequences they have, and reads a digest of the sequences on which they disagree.
//     Writes continue meanwhile (round.go, digest.go, and handler.go for the responding side).
//  2. The replicas vote on each difference. A replica that lacks a message also says why (vote.go).
//  3. If the local replica is outvoted, and again one second later, the difference becomes a finding (check.go).
//     The replica is fenced if another one is better (fence.go).
//  4. The messages that only the local replica has are quarantined (quarantine.go). The replica is then emptied and
//     copied from the leader (resync.go, empty.go), or merged from all replicas if none is complete (merge.go).
//  5. The fence ends when a later check finds no difference.
//
// In the background, a rate-limited scan compares the contents of all messages (scan.go).
//
// Special cases have their own files: limits that evict different messages on healthy replicas (evictions.go), a
// Raft log that has forked (fork.go), a group that is being scaled or moved (migration.go), a replica that has just
// returned (probation.go), the operator's decision (resolve.go), a catch-up that loses its leader (stranded.go), a
// scale-down to one replica (scaledown.go), and a damaged length that the server's checksum misses (lengths.go).
//
// # Limits
//
// The last copy of a message can be deleted without a report. Suppose that two replicas have lost a message while the
// third is down or behind. When the third replica catches up, the leader's snapshot deletes its copy if the snapshot
// is less than a second old, or if the leader cannot prove the loss. The leader has no proof if a purge, a roll-up, a
// size limit, a TTL, interest retention or later writes to a bucket could explain why the message is missing. A
// message that a replica never stored even counts as removed if the node restarts before a comparison asks about it.
//
// A replica can serve while it lacks messages, and a consumer that skips a message then does not go back:
//
//   - A running replica serves until a check finds the difference.
//   - Two replicas with the same loss serve while the third is down, unless they can prove the loss and a durable
//     consumer has yet to process the messages.
//   - A scale-down to one replica verifies the stream leader. If another replica takes the lead before the scale-down
//     ends, that replica stays, although its verification was not awaited.
//
// Some differences are found late, or never:
//
//   - No comparison detects a message that every replica has lost.
//   - Configurations and redelivery counts are not compared. Ack floors matter only if they change which messages
//     are outstanding.
//   - A check reads only a sample of the sequences on which replicas disagree. If the sample has only expiring or
//     acknowledged messages, a real difference waits for the scan.
//   - The scan needs all replicas, begins again when its node restarts, and falls behind a stream that is written
//     faster than --scrub-rate.
//   - While a group is scaled or moved, only replicas that are fenced or on probation are checked.
//   - While a new consumer of an interest stream waits for its first leader, only proven losses count.
//
// A vote can bring a deleted message back, if at least half of the replicas still have it. After a resync, the
// duplicate window knows only the messages that the stream still has.
//
// # Invariants
//
//   - A node fences and resyncs only its own replicas. It asks other nodes to check theirs.
//   - Replication lag is never a difference.
//   - A majority that lacks a message is not enough to delete it, or two replicas with the same loss would destroy
//     the last copy. One of them must have applied its removal, or the operator must decide. Only the nodes bucket,
//     which is rewritten every second, is exempt.
//   - A resync first saves the messages that the vote takes from the replica, and the live messages that the
//     leader lacks for no known reason.
//
// # Terms
//
//   - A round is one comparison of a group's replicas. A check runs one or more rounds and acts on the result.
//   - A survey asks a replica which sequences it has, without reading messages.
//   - A digest is what a replica has at one sequence: a checksum, or a marker such as digestAbsent.
//   - A replica's end is a stream's last sequence, or a consumer's number of deliveries. Votes use the sequence 0,
//     the end marker, for a difference in the ends.
//   - A replica is outvoted at a sequence if it is not on the winning side there.
//   - A finding is a confirmed difference of a local replica.
//   - An ambiguity is a reason why the nodes cannot settle a difference without the operator or an absent replica.
//   - A fenced replica does not lead and answers no direct gets.
//   - To resync a replica is to replace its contents. Status output and Config.AutoResync call this healing.
//   - To quarantine messages is to save them in a file for the operator; see package diverged.
//   - A replica is on probation from its return until it has been compared; see package probation.
package compare
