// Package ledger derives what the configurations of a run's streams and consumers guarantee for each
// message. The checkers in package check compare a history with these guarantees. [New] finds the
// streams, and [Stream.Load] builds a stream's entries.
//
// # Problem
//
// A missing message is not always lost. A limit, a TTL, a purge or a consumer may have removed it,
// and the configuration may have changed during the run. Clients see neither the moment at which a
// change takes effect nor the outcome of every publish, so many executions fit one history.
//
// Package model solves this for histories that have every request and response. The ledger's
// histories have only operations, may lack some clients, and may have a million messages per stream.
//
// # Approach
//
// The ledger keeps bounds that hold in every execution that fits the history:
//
//  1. Each stream and consumer has a timeline of the configurations that it may have had.
//  2. Each message that a stream stored or may have stored has an [Entry].
//  3. Each entry has the earliest time at which it may have been removed ([Entry.KeptUntil]), and the
//     time at which it was first seen to be missing.
//
// For example, a message is published at 10s to a stream with a max_age of 60s. If a lookup misses
// it at 30s, it is lost, even though it would have expired before the final read-back at 100s.
//
// The same bounds decide whether a message stayed too long, whether a consumer had to deliver it or
// must not have, and whether a mirror or source had to copy it.
//
// # Terms
//
//   - Test clients are the harness's clients. The application is the user's program under test,
//     which is known from its recorded traffic. A reader is any client of a consumer.
//   - A target is the name by which the history refers to a stream.
//   - A value identifies a message. A foreign message is one that no test client sent.
//   - The read-back is the final read of a whole stream. A lookup reads the first message at or
//     after a sequence. An inventory is a leader's report of which sequences the stream holds.
//   - A change is a creation, update, purge, deletion or restore of a stream or consumer.
//   - A reset is a deletion or a [Rollback] of a stream, after which sequences are reused. An
//     incarnation is the lifetime of a stream between resets. [Entry.Incarnation] numbers them.
//   - A copy is a stream that mirrors or sources another stream, its origin, over a [Link].
//   - A message is settled once a reader has acked or terminated it.
//   - An unstable period is a time in which a deposed leader or a lagging replica may respond.
//
// Times are nanoseconds on the history's clock. The time forever is later than every history.
//
// # Soundness
//
// The ledger prefers missing a bug to reporting a false positive. A predicate named "may" must
// return true when in doubt, and a predicate that demands something must return false. A new way to
// remove messages has to be added to findRemovals, or those messages will be reported as lost.
//
// The bounds assume that the history has every fault and every change, that it has every writer
// unless the stream is marked as shared, and that the tolerances of package semantics hold. In
// particular, server clocks agree with the history's clock unless there is a clock fault.
//
// # What is not checked
//
// Each entry is checked separately, so a history can pass although no single execution explains
// all of it. A publish with an unknown outcome need not be stored unless a client saw the message.
// Lookups in unstable periods are ignored. Streams whose use the history does not describe are
// left out.
package ledger
