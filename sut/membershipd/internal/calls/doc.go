// Package calls keeps ordinary JetStream API calls from triggering bugs in the embedded nats-server.
//
// Some valid requests, such as restoring a stream, scaling it or changing a consumer's filters, make nats-server lose
// messages or leave a replica that cannot start. This package makes most of them work and rejects the rest. It reaches
// the server's private state through package seam. Package workaround lists the bugs, and docs/clients.md describes
// what users see.
//
// # Structure
//
// A [Guard] serves one server. Most workarounds have a file of their own, which explains the bug and the fix. They are
// called from five places:
//
//	hooks.go           at a server event, while the server's goroutine waits
//	admission.go       before the server handles an API request
//	consumer_hooks.go  just before and after the server applies a consumer's assignment
//	stream.go          when a store removes messages, and on every tick (once a second) for each local stream
//	assignments.go     every few ticks for each assignment in the cluster
//
// space.go uses the same mechanisms to keep writes out of a node's reserve of disk space, replica_count.go to
// replicate streams by default, and direct_gets.go and listings.go to leave reads to a stream's leader.
//
// # Rules
//
//   - An operator can turn each workaround off, so it acts only if [workaround.Set.On] says so. It calls
//     [workaround.Set.Count] when it intervenes.
//   - Hooks can fire before [Guard.Start] and during shutdown, when the meta group or a replica may not exist.
//   - A stream's locks come before a consumer's lock. Code that holds a consumer's lock must not look up a consumer.
//   - Other nodes may run an earlier release, and may not respond to this package's requests.
//
// # Side effects and limits
//
//   - While a replica with a stand-in leads an interest stream, acked messages stay and count against the stream's
//     limits. A node that is catching up with the meta group can see a new or updated consumer five seconds late, and
//     its replica can then differ until it is resynced.
//   - A parked message counts in num_ack_pending until up to a second after the earlier messages are acked.
//   - After a restart, an ack wait can end a second early, and messages that were delivered in the last two seconds
//     can be redelivered at once.
//   - Corrections that run on the tick take up to a second. Until then, num_pending can be wrong after an election or
//     a deletion, and a last_per_subject consumer can wait at a removed message.
//   - A message expires without a delete marker if subject_transform would give the marker another subject, or if the
//     marker does not fit into a full stream with discard policy new.
//   - Sealing a stream turns subject_delete_marker_ttl off, as it does max_age.
//
// # Terms
//
//   - An asset is a stream or a consumer.
//   - An assignment is the meta group's record of an asset: its configuration, its Raft group and its peers. Each node
//     applies the assignments to start, update and stop its replicas.
//   - A ledger ([seam.Ledger]) is one local consumer replica's delivery state. A consumer leader has that state both
//     in memory and in its store; followers have only the store.
//   - A pending message has been delivered but not yet acked. In contrast, num_pending counts undelivered messages.
//   - The receiver of a restore is the node to which the client uploads the backup.
//   - A paced consumer delays its deliveries (paced.go).
//   - A parked message was removed from the stream while pending, and waits for earlier acks (consumer.go).
//   - A stand-in is a hidden consumer that keeps an interest stream's messages for a real consumer (standin.go).
package calls
