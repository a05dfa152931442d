// Package backup saves a running cluster's streams and access configuration (users, roles, rooms,
// members and settings) to one file, restores them from it, and moves streams between clusters.
//
// The file is a tar archive. Its parts can be used without this package: "nats stream restore"
// reads a stream's directory, and "membershipd apply" reads access.yaml.
//
// # Approach
//
// [Save] writes a JetStream snapshot of each stream and reads it back. [File.Restore] and [Move]
// upload snapshots. That is hard because applications keep running, nodes can fail, the command can
// be killed at any point, and JetStream has no transactions or conditional deletes. Both operations
// therefore take each stream through the same steps:
//
//	check in advance -> upload, fenced -> verify on another replica -> open
//
// They also add what a snapshot lacks: which messages have exhausted max_deliver (failed_jobs.go),
// and how far each source has been copied (source_positions.go).
//
// # Invariants
//
//   - An uploaded stream is opened to publishers only after it has been verified (verify.go). From
//     then on, no retry or cleanup deletes it.
//   - A user's stream is deleted only after a check that its messages also exist elsewhere
//     (discard.go).
//   - A moved stream is never open in both clusters, unless a client lifts its fence.
//   - Running the same command again continues after a kill. A move keeps its state in the streams'
//     stamps; a restore also keeps a journal next to the backup (journal.go).
//
// # Terms
//
//   - To fence a stream is to add a prefix to its subjects, so that publishers do not reach it. To
//     open the stream is to lift the fence. A stamp in its description names the run that set the
//     fence and the stream's stage (fence.go).
//   - The target is the cluster to which a stream is uploaded. In a move, "the source" is the other
//     cluster, whereas "a source" of a stream is an entry in its sources setting.
//   - An origin is a stream that another stream mirrors or sources. The other stream drains the
//     origin if copying removes the messages from it, as with a work queue (drain.go).
//   - A failed job is a message that has exhausted a consumer's max_deliver.
//   - An entry is one record of a snapshot: the stream state, a consumer, a message or the end
//     marker.
//   - A trial loads a saved stream into a temporary in-process server, to show that it can be
//     restored.
//   - A probe is a temporary stream that tests whether the target accepts a configuration.
//   - A pass is one traversal of the data, for progress reports.
//
// # Retries
//
// The functions retry and retryFor repeat a step until it succeeds, fails permanently or times out.
// Wrapping an error in retryableError forces a retry. The common timeouts are attemptTimeout (5s, for
// one request to a leader), rejectionGrace (10s, for a rejection that may be temporary),
// responseTimeout (30s, for any response) and stepTimeout (2m, for a step while nodes fail).
// chunkTimeout (5s) is how long nats-server waits for the next chunk of an upload.
package backup
