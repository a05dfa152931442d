package bugs

import (
	"slices"
	"strings"
)

// Exploration can compare membershipd with an earlier build, the baseline. A failure may be too rare for that
// comparison to decide, or may lose data, and would then count against the build. This file lists the few such
// failures that have been investigated and accepted. "The model" is the checker that knows which responses NATS
// may give.

// An acceptance allows membershipd to pass with a failure whose cause has been traced. It never covers a
// failure that the baseline is shown to lack.
type acceptance struct {
	finding string   // the name of an open finding in scenarios/regress/testdata/findings.yaml
	name    string   // "CLAIM-CODE"
	stream  []string // options and past events that the stream must all have
	reason  string
}

// accepted lists the accepted failures. Keep each entry as narrow as its cause.
var accepted = []acceptance{{
	finding: "removed-and-restarted", name: "model-allows-sequence-reused",
	stream: []string{"R3", "memory", "removal of a peer", "restart"},
	reason: "A client removed one of the two replicas that had the message in memory, and the other restarted.",
}}

// Accepted reports whether a failure of membershipd is in the accepted list. options describes the stream's
// options and history in the model's format, such as "R3, memory; after purge, restart".
func Accepted(f Failure, options string) bool {
	stream := strings.Split(strings.Replace(options, "; after ", ", ", 1), ", ")
	return slices.ContainsFunc(accepted, func(a acceptance) bool {
		return a.name == f.Name && hasAll(stream, a.stream)
	})
}

func hasAll(have, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(w string) bool { return !slices.Contains(have, w) })
}
