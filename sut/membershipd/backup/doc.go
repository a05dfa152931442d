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
//	check in advance -> upload, fenced and paused -> verify on another replica -> open
//
// Publishers do not reach a fenced stream, paused consumers deliver nothing, and membershipd refuses every
// other request that would change the stream (package fence). So a difference that verification finds is never
// the work of a client. Plain nats-server, which can be the source of a move, enforces no fence. There, the move
// repeats at the target what clients have removed meanwhile (move_removals.go).
//
// The operations also add what a snapshot lacks: which messages have exhausted max_deliver (failed_jobs.go),
// and how far each source has been copied (source_positions.go).
//
// # Invariants
//
//   - An uploaded stream is opened to publishers only after it has been verified (verify.go). From
//     then on, no retry or cleanup deletes it.
//   - A user's stream is deleted only after a check that its messages also exist elsewhere
//     (discard.go).
//   - A moved stream is never open in both clusters. A guard stream holds its subjects at the source, so
//     that a client cannot lift the fence by declaring the stream again (move_guard.go).
//   - Running the same command again continues after a kill. A move keeps its state in the streams'
//     stamps; a restore also keeps a journal next to the backup (journal.go).
//
// # Terms
//
//   - To fence a stream is to add a prefix to its subjects, so that publishers do not reach it. To
//     open the stream is to lift the fence. A stamp in its description names the run that set the
//     fence and the stream's stage (fence.go).
//   - To settle a fenced stream is to wait until the requests that were queued before the fence have been applied.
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
