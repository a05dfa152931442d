// Package replay keeps a restart from changing the messages of a stream.
//
// # The problem
//
// nats-server syncs a replicated stream's Raft log on every write, but its message store only when it takes a
// snapshot. After a crash it truncates the store to the snapshot and replays the log, using the current
// configuration and the current time. The result can differ from the original: if max_msgs was lowered in
// between, the replay evicts messages that were never over the limit. The store's files also omit some
// removals, so removed messages can reappear.
//
// # The approach
//
// A [Tracker] hooks into the store of every stream, and does the following:
//
//   - It makes the store's files a complete record of what was applied (recorder.go, emptied.go, positions.go).
//   - At startup it reads the log after the snapshot (tail.go), looks for messages that the store has lost
//     (missing.go) or damaged (lengths.go), and moves the snapshot past the entries that the store has already
//     applied (skip.go, removal.go). The server replays only the rest.
//   - During a replay or a catch-up, it expires messages by the log's timestamps (expiry.go).
//   - In the background, it drops tombstones that are no longer needed (cleanup.go).
//
// # Limits
//
// Suppose that a limit, or a purge with "keep", removed message A because message B took up the room, and that B later
// expired or was deleted. If a replay removes B too early, there is room for A, and A reappears. That can happen if:
//
//   - the server's own timer expires B first, as in a replay that takes more than 250 ms;
//   - B expired between the last publish before the purge and the first publish after it;
//   - the power failed when B's removal had reached the disk and A's had not, and the stream has
//     max_msgs_per_subject, has more than 10,000 messages, or was repaired.
//
// # Invariants
//
//   - Within the limits above, a removed message does not reappear: a tombstone or the mark hides its record, or
//     the record is gone.
//   - The snapshot moves only after the store is synced, and only past entries that are known to be committed.
//     When in doubt, the server replays from the old snapshot.
//   - A snapshot must not list a lost message as deleted, because other replicas would then delete their
//     copies.
//
// # Terms
//
//   - A block is one of the files in which a store keeps messages. Only the last block is appended to.
//   - A tombstone is a record that marks an earlier message as removed.
//   - The mark is a small file next to the blocks, see [mark.Mark]. It states the stream's first sequence, and
//     the block before which all blocks are synced.
//   - An eviction is a removal by max_msgs, max_bytes or max_msgs_per_subject to make room for a new message.
//   - The tail is the part of a Raft log after its snapshot.
//   - A [seam.Machine] is this server's replica of a stream. Package seam gives access to nats-server's
//     internals.
package replay
