package explore

import (
	"slices"
	"strings"
)

// This file decides when two failures are the same. The search saves one finding for each cause, and the shrinker,
// a replay and the comparison with a baseline all ask whether another run fails in the same way.
//
// Two failures are the same if they have the same claim, code and [Identity]. None of these has a checker's sentence in
// it, so a sentence can be reworded without affecting stored findings.

// An Identity tells apart failures with the same claim and code. It has no numbers, times, nodes or generated names, so
// runs that show the same bug mostly have the same identity. The zero value is valid: the claim and the code say it
// all.
type Identity struct {
	// Facts are the IDs of the ways in which the promise was broken, sorted and separated by spaces.
	Facts string `json:"facts,omitempty"`
	// Object is the stream, consumer or function in which the failure shows.
	Object string `json:"object,omitempty"`
	// Quote is an error, an assertion or a panic that the run recorded, and that has no code of its own.
	Quote string `json:"quote,omitempty"`
	// Errors are the nodes' last errors before a stall, sorted and separated by errorSeparator. A stall looks the same
	// from outside, whatever its cause is.
	Errors string `json:"errors,omitempty"`
}

const errorSeparator = "; "

// joinFacts returns the value of [Identity.Facts] for the given IDs.
func joinFacts(ids ...string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(without(ids, "")))), " ")
}

// withoutDrawnNames replaces the numbers in the names of generated streams, so that S1 and S2 are both SN.
func (id Identity) withoutDrawnNames() Identity {
	for _, field := range []*string{&id.Object, &id.Quote, &id.Errors} {
		*field = drawnName.ReplaceAllString(*field, "${1}N")
	}
	return id
}

// resembles compares the identities of runs with different faults. The faults add errors of their own to the logs, so
// one common error is enough.
func (id Identity) resembles(other Identity) bool {
	a, b := id.withoutDrawnNames(), other.withoutDrawnNames()
	commonError := a.Errors == "" || b.Errors == "" ||
		len(intersectNames(strings.Split(a.Errors, errorSeparator), strings.Split(b.Errors, errorSeparator))) > 0
	a.Errors, b.Errors = "", ""
	return a == b && commonError
}

// A causeKey is equal for the failures that a search counts as one [Cause].
type causeKey struct {
	name          string
	identity      Identity
	bug, baseline string
}

func (c Cause) key() causeKey {
	key := causeKey{name: c.Name, bug: c.Bug, baseline: c.Baseline}
	if c.Identity != nil {
		key.identity = *c.Identity
	} else {
		key.identity.Quote = c.Text // keeps apart the causes whose identity is unknown
	}
	return key
}

// cause returns the element of a summary that counts f, without its runs and files.
func (f Finding) cause() Cause {
	return Cause{Name: f.Name(), Text: f.Cause, Identity: f.Identity, Bug: f.Known,
		Baseline: setAsideVerdict(f.Baseline, f.Loss)}
}
