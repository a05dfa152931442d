// Package wording lists the phrases that scenarios look for in membershipd's output, logs and file names.
//
// The harness treats the daemon as a black box and cannot import its messages. Most scenarios that match a message run
// only nightly, so a reworded message would otherwise go unnoticed until a nightly run fails on a correct daemon. This
// package's test looks for each phrase in the daemon's source instead.
package wording

// The comment after each constant names the source files that must have the phrase. A single word must be a whole
// string literal there, because it could easily be part of an unrelated message. A longer phrase may be a substring.
const (
	// Output and files of "membershipd recover".
	RecoverRefused       = "answers: this command is for" // sut/membershipd/recovery.go
	RecoverDone          = "is now a single-node cluster" // cmd/membershipd/recover.go
	RecoverStagingSuffix = ".recovering"                  // sut/membershipd/recovery_exchange.go

	// Output of "membershipd move".
	MoveFenced = "fenced" // sut/membershipd/backup/move_fence.go
	MoveCopied = "copied" // sut/membershipd/backup/move_write.go

	// The note in the result of a move that a consumer will get redeliveries.
	MoveRedelivers = ": gets acknowledged" // sut/membershipd/backup/move_read.go sut/membershipd/backup/move_unchanged.go

	// Output of other commands.
	ReplaceCopies   = "the other nodes copy" // sut/membershipd/internal/leave/leave.go
	MirrorConnected = "connected"            // cmd/membershipd/mirror.go

	// Errors with which the daemon exits.
	ForeignDataDir = "belongs to node"      // sut/membershipd/datadir_claim.go
	StoreDamaged   = "the store is damaged" // sut/membershipd/repair/faststart.go
)
