// Package semantics has the JetStream rules that the checkers share: what a configuration means,
// when a message may be removed, when a fault disturbs the cluster, and how late the cluster may be.
// Package model applies them to histories of requests and responses, and package ledger to histories
// of operations, application traffic and read-backs. This package reports no violations itself.
//
// # Soundness
//
// Clients cannot see when the cluster acts, so the checkers work with bounds: a [Span] for a time,
// and an [Amount] for a number. The bounds must hold in every execution that fits the history. Bounds
// that are too wide can hide a bug, and bounds that are too narrow cause false positives.
//
// An allowance applies to one message and needs evidence. That a stream has a max_age, or that the
// run had a fault, does not by itself explain a missing message.
//
// The rules assume that the history records every fault and restart, and that a correct cluster
// stays within the tolerances in tolerances.go. Most tolerances are chosen margins, not guarantees
// of nats-server. The configuration types decode only the options that some checker uses, and
// [Transform] implements only some mapping functions.
//
// # Terms
//
//   - An unstable period is a time in which a deposed leader or a lagging replica may respond,
//     because of a fault or a restart. See [Instability].
//   - The cluster has converged when the harness has seen that all replicas are current.
//   - A copy is a stream that mirrors or sources another stream, its origin.
//   - A message is settled once a client has acked or terminated it.
//
// Times are nanoseconds on the history's clock, and durations are nanoseconds.
package semantics
