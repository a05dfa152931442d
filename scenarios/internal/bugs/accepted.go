package bugs

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
)

// An acceptance lets a build of membershipd pass with a failure whose cause is traced. It never covers a failure
// that the baseline is shown to lack.
type acceptance struct {
	finding  string   // its row in scenarios/regress/OPEN.md
	name     string   // "CLAIM-CODE"
	stream   []string // options and past events that the stream must all have
	features []string // see [Failure.Features]; the run must have all
	reason   string
}

// accepted is the reviewed list. Keep each entry as narrow as its cause.
var accepted = []acceptance{{
	finding: "removed-and-restarted", name: "model-allows-sequence-reused",
	stream: []string{"R3", "memory", "restart"}, features: []string{"peer_remove"},
	reason: "A client removed one of the two replicas that had the message in memory, and the other restarted.",
}}

// losses are the codes which say that something acknowledged is gone, was overwritten, or is never delivered.
var losses = []string{
	check.CodeAckedMissing, check.CodeUnackedMissing, check.CodeWrongSequence, check.CodeWrongSubject,
	check.CodeWrongValue, check.CodeExpiredEarly, check.CodeHistoryLost, check.CodeRevReused, check.CodeCASViolation,
	check.CodeNotLinear, check.CodeHalfWritten, check.CodeStartLost, check.CodeStreamGone, check.CodeStreamReset,
	check.CodeConsumerGone, check.CodeConfigChanged,
	// Rules of the model, and of Raft.
	"stream-lost", "sequence-reused", "content-changed", "wrong-duplicate", "config-lost", "consumer-lost",
	"batch-not-atomic", "fast-batch-gap", "copy-skipped", "counter-wrong", "commit-lost", "consumer-skipped",
}

// IsLoss reports whether the code of a failure means a loss of acknowledged data.
func IsLoss(code string) bool { return slices.Contains(losses, code) }

// Accepted reports whether the reviewed list has a failure of membershipd. The model gives the options of its
// stream: "R3, memory; after purge, restart".
func Accepted(f Failure, options string) bool {
	stream := strings.Split(strings.Replace(options, "; after ", ", ", 1), ", ")
	return slices.ContainsFunc(accepted, func(a acceptance) bool {
		return a.name == f.Name && hasAll(stream, a.stream) && hasAll(f.Features, a.features)
	})
}

func hasAll(have, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(w string) bool { return !slices.Contains(have, w) })
}
