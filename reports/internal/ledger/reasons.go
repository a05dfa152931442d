package ledger

import (
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// Reason is why a message may be missing. Proofs count the reasons under these words.
type Reason string

// Reasons.
const (
	NoReason Reason = "" // the message is lost

	MaxAge     Reason = "max_age"
	TTL        Reason = "ttl"
	MaxMsgs    Reason = "max_msgs"
	MaxBytes   Reason = "max_bytes"
	PerSubject Reason = "max_msgs_per_subject"
	RolledUp   Reason = "rollup"
	Purged     Reason = "purge"
	Deleted    Reason = "deletion"  // of the stream
	Consumed   Reason = "retention" // of a work queue or an interest stream
	// NotCopied is for a message that may have left its origin before the copy could get it.
	NotCopied Reason = "origin_removal"
	// Unflushed is for a message that a node has, and has not written to the stream's files yet.
	Unflushed Reason = "pending_flush"
)

// Reasons lists them in the order of reports.
var Reasons = []Reason{MaxAge, TTL, MaxMsgs, MaxBytes, PerSubject, RolledUp, Purged, Deleted, Consumed, NotCopied,
	Unflushed}

// Figure names the count of a reason in a result.
func (r Reason) Figure() string { return "excused_" + string(r) }

// Excuses counts missing messages by their reasons.
type Excuses map[Reason]int

// String is such as "1,204 by max_age, 3 by purge".
func (x Excuses) String() string {
	var parts []string
	for _, r := range Reasons {
		if x[r] > 0 {
			parts = append(parts, text.Thousands(x[r])+" by "+string(r))
		}
	}
	return strings.Join(parts, ", ")
}

// FirstMissed names the figure with the time at which the record first shows a loss.
const FirstMissed = "first_missed_s"
