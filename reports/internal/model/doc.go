// Package model checks a recorded history against an executable model of JetStream and core NATS.
// The model is written from the NATS documentation and the ADRs (NATS's architecture decision
// records). [Check] is the entry point.
//
// # Problem
//
// Exploration and scripts send arbitrary API requests from concurrent clients while faults are
// injected, so there is no fixed expected result. The history has every request and response, but
// it does not show when a request took effect, or whether a request that timed out took effect at
// all. Many different executions fit the same history.
//
// # Approach
//
// The model does not search those executions. It keeps bounds that hold in all of them. Each event
// has a [Span]: it cannot have happened before From, and has certainly happened by To. For each
// message, the model derives when it may and must have been stored, and when it may and must have
// been removed. Concurrency, faults and unknown outcomes widen these spans. A rule reports a
// violation only if a response falls outside them.
//
// For example, sequence 2 is acked at 1s, and a request to delete it is sent at 5s and times out.
// A read that misses the message at 3s is a violation. A read at 8s may find it or not, but once a
// read has missed it, it must not come back.
//
// Check works in phases, each of which builds on the previous ones:
//
//  1. Decode operations into calls, and decide whether each took effect (call.go, stability.go).
//  2. Split each stream's history into incarnations (stream.go, dataloss.go).
//  3. Collect what clients read, and build an entry for each sequence (read.go, entry.go).
//  4. Derive when each entry may and must have been removed (removal.go, eviction.go,
//     retention.go).
//  5. Check the rules, which [Rules] lists (readcheck.go and others). Each [Rule] states the
//     guarantee behind it.
//
// # Terms
//
//   - A call is a request or a publish, with its responses.
//   - An incarnation is one lifetime of a stream. Incarnations are separated by discontinuities:
//     possible deletions, and faults that are allowed to destroy data.
//   - An entry is what the model knows about one sequence of an incarnation.
//   - An observation is a stored message as a client received it.
//   - An unstable period is a time in which a deposed leader or a lagging replica may respond,
//     because of a fault, a restart or an election. All other times are stable.
//   - The audit is the final phase of a run. After the faults, the clients scan each stream and
//     drain each consumer.
//   - A copy is a stream that mirrors or sources another stream, its origin.
//   - A hint is a sentence appended to a violation, by which a known bug is recognized.
//
// Times are nanoseconds on the history's clock, except for message timestamps, which are Unix
// nanoseconds on a server's clock. The time forever is later than the end of every history.
//
// # Soundness
//
// The model prefers missing a bug to reporting a false positive. A predicate named "may" must
// return true when in doubt, and a predicate named "must" must return false. A rule allows whatever
// may have happened, and requires only what must have happened. A change that adds a way to remove
// messages has to record it in phase 4, or the rules will report those messages as lost.
//
// The bounds rely on these assumptions:
//
//   - The history has every request that modifies the streams being checked.
//   - Payloads are unique within a run, apart from retries, so a payload identifies its publish.
//   - All operations and events are timed on one clock. Server clocks agree with it to within
//     [semantics.ClockSlack], unless the history has a clock fault.
//   - Every fault and restart is in the history. In a stable period each Raft group has one leader,
//     and a change reaches all nodes within [semantics.MaxPropagationDelay]. Package semantics defines
//     this tolerance and the others.
//   - The cluster has had time to settle when the audit starts.
//
// # What is not checked
//
// Each rule checks its responses against the bounds separately, so a history can pass even though
// no single execution explains all of it. Errors and reads from unstable periods prove little. An
// incarnation that may continue an earlier one is exempt from the rules that need a stream's
// complete history. [Report.NotExamined] names some of the omissions in a particular history.
//
// The model allows or ignores the following:
//
//   - Ack waits and pauses are checked only in stable periods. Core NATS messages may be lost during
//     faults.
//   - A stream is not compared with its earlier contents if it may have been deleted and created
//     again. After that, or after a restore or a permitted loss, the stream's mirrors, its sources
//     and the state of its consumers are not checked.
//   - The advisory for max_deliver is required only if the cluster was stable from the last delivery until a consumer
//     info showed that the message was dropped.
//   - A consumer with a start time may deliver an older message that reached the stream after the consumer's creation.
//   - The reason of a refusal is checked for publishes, atomic batches, purges and message deletions, but not for a
//     stream's or a consumer's configuration.
//   - An R1 or memory consumer may forget its state when its nodes stop.
//   - The audit reads about 150 messages of a long stream, and its list of deleted sequences.
//   - No rule checks the counts in purge responses, account usage, delete markers during faults,
//     priority groups, rate_limit_bps, pull limits, the expiry of idle consumers, mirrors and sources
//     under a quota, whether a repeating schedule keeps firing, or monitoring and trace responses.
//   - For a consumer with replay_original, no rule checks the pace, the replicas or the ack counts.
package model
