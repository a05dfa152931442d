// Package seam gives the daemon access to the private parts of the embedded nats-server.
//
// The daemon works around bugs of nats-server without forking it. That takes more than the server's public API: it
// reads and writes private fields, calls private functions, and runs code at chosen points in the server's goroutines.
// All such access is in this package, so that there is one place to check against a new release. The package provides
// mechanisms; its callers decide when to use them.
//
// # Assumptions about the server
//
// The compiler checks none of these assumptions, and a wrong one can corrupt memory. They are listed in four places:
//
//	layout.go         private types and fields, located by reflection before main runs
//	links.go          private functions and variables, bound with go:linkname
//	log_patterns.go   log lines that become events
//	tested/           for each tested release, digests of the server functions whose behavior we rely on
//
// The tests named TestServer... compare these lists with the server's source. When a node starts, [Check] verifies as
// much as it can without the source. The other files are named after the part of the server that they access.
//
// Lower-case types such as stream, consumer and raft stand for the server's types of the same name, and are matched by
// that name, so they cannot be renamed. An expression such as *raftTerm.of(n) means n.term: see fields.go.
//
// # Hooks
//
// The server has few extension points, so the package makes its own. It acts as the server's logger ([Events]), wraps
// handlers of the JetStream API ([Intercept]), installs functions on the server's internal queues (queue.go), and wraps
// the callbacks and timers of stores. Most hooks run in one of the server's goroutines, often with server locks held.
// The comment on each hook says what it may do.
//
// # Locks
//
// Code in this package must take the locks that the server takes, in the server's order. In particular, a stream's
// locks come before a consumer's, both come before the lock of their Raft node, and a file store's lock comes before a
// block's.
//
// # Terms
//
//   - The meta group is the Raft group that decides which servers hold each stream and consumer. Such a decision is an
//     assignment, and an asset is a stream or a consumer: see [Asset] and [Assigner].
//   - A [Machine] is this server's replica of a stream, and a [Ledger] is the delivery state of a consumer
//     replica.
//   - A [Member] is a stream or consumer replica together with its Raft node. A [ReplicaStatus] reports the status of
//     one.
//   - A file store keeps a stream's messages in a series of files called blocks ([Blocks]), and appends to the last
//     block ([Appender]). A tombstone is a record in a block which says that an earlier message was removed. The index
//     is the file index.db, from which a starting server loads the store's state instead of reading every block.
//   - A [GroupCommit] lets several writes to a file store share one fsync.
//   - A message's stream sequence is called seq, and the consumer sequence of its delivery is called delivery.
package seam

import "errors"

// ErrServerMismatch means that the internals of the embedded nats-server differ from what this package assumes.
var ErrServerMismatch = errors.New("the internals of this nats-server version are not as expected")
