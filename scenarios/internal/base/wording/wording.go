// Package wording lists the phrases that scenarios look for in membershipd's output, logs and file names.
//
// The harness treats the daemon as a black box and cannot import its messages. Most scenarios that match a message run
// only nightly, so a reworded message would otherwise go unnoticed until a nightly run fails on a correct daemon. This
// package's test looks for each phrase in the daemon's source instead.
package wording

// The comment after each constant names the source file that the test searches. A single word must be a whole string
// literal in that file, because it could easily be part of an unrelated message. A longer phrase may be part of one.
const (
	// Output and files of "membershipd recover".
	RecoverRefused = "answers: this command is for" // sut/membershipd/recovery.go
	RecoverDone    = "is now a single-node cluster" // cmd/membershipd/recover.go
)
