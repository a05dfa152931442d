// Package fence keeps clients from changing a stream while a restore or a move copies and verifies it.
//
// The command fences a stream with one configuration update, which adds a prefix to each subject and a [Stamp] to the
// description. For example, a move changes a stream with the subject "orders.*" and the description "Orders" to:
//
//	subjects:    _MOVE.orders.*
//	description: Orders[leaving: membershipd move K3XQ7ZPA at 2026-01-02T15:04:05.000Z and frozen]
//
// The prefix keeps new publishes away on any nats-server. It does not stop deletions, purges, consumer changes or an
// update that removes the prefix again, and it does nothing about requests that are already queued. membershipd closes
// those gaps ([Enforce]), so a difference between a fenced stream and its copy is never a client's work.
//
// The stamp is the only state. It is part of the stream's replicated configuration, so a fence survives elections,
// restarts and a killed command, and the next run of the command finds it.
package fence
