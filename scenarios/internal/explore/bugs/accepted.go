package bugs

import (
	"slices"
	"strings"
)

// An acceptance lets a build of membershipd pass with a failure whose cause is traced. It never covers a failure
// that the baseline is shown to lack.
type acceptance struct {
	finding string   // its row in scenarios/regress/OPEN.md
	name    string   // "CLAIM-CODE"
	stream  []string // options and past events that the stream must all have
	reason  string
}

// accepted is the reviewed list. Keep each entry as narrow as its cause.
var accepted = []acceptance{{
	finding: "removed-and-restarted", name: "model-allows-sequence-reused",
	stream: []string{"R3", "memory", "removal of a peer", "restart"},
	reason: "A client removed one of the two replicas that had the message in memory, and the other restarted.",
}}

// Accepted reports whether the reviewed list has a failure of membershipd. The model gives the options of its
// stream: "R3, memory; after purge, restart".
func Accepted(f Failure, options string) bool {
	stream := strings.Split(strings.Replace(options, "; after ", ", ", 1), ", ")
	return slices.ContainsFunc(accepted, func(a acceptance) bool {
		return a.name == f.Name && hasAll(stream, a.stream)
	})
}

// SharedLoss reports whether a known bug may excuse a loss on membershipd. These need no fault, and are no more
// frequent there than on nats-server.
func SharedLoss(id string) bool { return id == "expected-wildcard" || id == "mirror-shifted" }

func hasAll(have, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(w string) bool { return !slices.Contains(have, w) })
}
