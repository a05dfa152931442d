package ledger

import (
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// This file names the reasons for which a message may be missing from a stream without being lost. The checkers count
// the missing messages by reason, and reports print the counts.

// Reason is a legitimate cause for a missing message. The values appear in reports.
type Reason string

// Possible reasons. Those without a comment are named after the setting or request that removes the message.
const (
	// NoReason means that nothing explains the absence: the message is lost.
	NoReason Reason = ""

	MaxAge     Reason = "max_age"
	TTL        Reason = "ttl"
	MaxMsgs    Reason = "max_msgs"
	MaxBytes   Reason = "max_bytes"
	PerSubject Reason = "max_msgs_per_subject"
	RolledUp   Reason = "rollup"
	Purged     Reason = "purge"
	Deleted    Reason = "deletion"  // the stream was deleted
	Consumed   Reason = "retention" // work-queue or interest retention
	// NotCopied is for a message that its origin stream may have removed before a mirror or source could copy it.
	NotCopied Reason = "origin_removal"
	// Unflushed is for a message that a node has not yet written to the stream's files.
	Unflushed Reason = "pending_flush"
)

// Reasons lists every reason except NoReason, in the order in which reports print them.
var Reasons = []Reason{MaxAge, TTL, MaxMsgs, MaxBytes, PerSubject, RolledUp, Purged, Deleted, Consumed, NotCopied,
	Unflushed}

// Figure returns the key under which a check's result counts the reason.
func (r Reason) Figure() string { return "excused_" + string(r) }

// ReasonCounts counts missing messages by their reasons.
type ReasonCounts map[Reason]int

// String formats the counts, for example "1,204 by max_age, 3 by purge".
func (x ReasonCounts) String() string {
	var parts []string
	for _, r := range Reasons {
		if x[r] > 0 {
			parts = append(parts, text.Thousands(x[r])+" by "+string(r))
		}
	}
	return strings.Join(parts, ", ")
}

// FirstMissedKey is the key under which a check's result reports the time, in seconds, at which the history first shows
// a loss.
const FirstMissedKey = "first_missed_s"
