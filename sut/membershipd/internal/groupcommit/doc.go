// Package groupcommit lets a stream with one replica sync once for all the publishes and acks that are waiting.
//
// # The problem
//
// With --sync always, nats-server syncs such a stream after every publish, and a work queue again after every
// ack. The disk's sync time then limits the rate, however many clients there are. Replicated streams are not
// affected, because their Raft log already syncs many messages at once.
//
// # The approach
//
// A committer goroutine takes over a stream's incoming publishes and acks from the server, and applies them in
// groups:
//
//	publishes ─┐   hold back all that      apply each to the     write, and     send what
//	acks ──────┴─> the stream sends    ──> store's cache     ──> sync once  ──> was held back
//
// No timer waits for more work: the next group is whatever has arrived during the sync. A single change is
// synced by the server as usual.
//
// # Invariants
//
// No client sees a message before it is on disk. The stream holds back everything that it sends until the sync,
// and message gets and stream info requests wait for the sync too.
//
// A group only appends to the stream's last block. The server removes and rewrites blocks immediately, so a
// key's old value could otherwise leave the disk before its new value is there. The committer therefore
// predicts what each change evicts (predict.go), and syncs the group first if the change would remove or
// rewrite a block. Expiry, compaction, deletions, purges, updates of limits and writes of the index all wait
// for the end of the group.
//
// A consumer's state never gets ahead of the stream. A consumer treats an eviction as an ack, or skips the
// evicted message, and a crash could bring that message back. So before a consumer writes its state, it syncs
// the current group or waits for the sync in progress; see [seam.ConsumerFiles].
//
// After a failed write or sync, the stream sends nothing more, its consumers write no state, and the node
// stops.
//
// A power failure can keep later pages of a group and lose earlier ones. The grouping file (groupingfile.go)
// lets the next startup tell this from damage, and truncate the block at the gap.
//
// # Terms
//
//   - A change is one publish, or one ack that removes a message from a work queue.
//   - A group is the changes that share one sync. It has nothing to do with a Raft group.
//   - A deferral, [seam.GroupCommit], keeps a store's writes in the cache of its last block until the group
//     commits.
//   - A [seam.Machine] is this server's replica of a stream. Package seam gives access to nats-server's
//     internals.
//
// # What keeps its own sync
//
//   - Interest streams: deleting a consumer removes messages without taking any lock that a group could hold.
//   - Mirrors and streams with sources: they store from other goroutines, and keep their positions in other files.
//   - Streams with a subject transform, counters or schedules: the server rewrites each message, so its evictions
//     cannot be predicted.
//   - Batches, traced messages and the publishes queued behind them: the server takes the whole queue.
//   - Rollups, deletions, purges, expiry, and changes that begin, empty or compact a block: they can remove or
//     rewrite a file immediately.
//   - +TERM, +NXT and the acks of a consumer with sample_freq: the server does more for them than remove a message.
//
// # Limits
//
//   - The counts in stream lists, consumer info and monitoring can be one group ahead of the disk.
//   - After a power failure, the grouping file and the record of the synced end ([mark.End]) can lag by the kernel's
//     writeback delay, about 30 s on Linux. If the disk has also zeroed a sector of such a recent record in the block's
//     last MiB, startup logs a truncation instead of a loss.
//   - Without a grouping file, a missing sector inside a single write can look like zeros in the payload. Startup
//     then reports the message as lost, although it was never acknowledged.
//   - An ephemeral consumer that is created during a group can save its start sequence before the sync. If a crash
//     undoes the group, the consumer skips the messages that the group had evicted.
//
// # Tests
//
// The scenario power-failure-groups cuts the power during groups, and the mutant acks-before-sync must fail it. To
// cut the power at every write in the simulation, run:
//
//	go test -tags long ./scenarios/internal/run/simulated -run EveryWriteOfAGroup -timeout 0 -crash-every 1
package groupcommit
