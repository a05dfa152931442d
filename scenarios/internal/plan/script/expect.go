package script

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file decides whether a Reply is the one that a script's step wants, and how long a read is retried.
//
// A comparison has three results: the want holds, the reply differs, or the reply says nothing about the want. The
// third makes a run inconclusive, because a mistake in the script must neither pass nor fail a build.
//
// The file is copied into exported tests, so it imports only the standard library.
//
// A want is the answer that a step must get, such as {state.messages: 3}. A read is a request that changes nothing and
// can therefore be retried. A [Reply] is the parsed answer. Its After field is the time since a read's first attempt,
// and is 0 for a request that is sent only once. Its Lasting field says that a leader election cannot explain its
// error.

// An Expectation describes the answer that one step must get.
type Expectation struct {
	Fields []Field `json:"fields,omitempty"`
	// Error is the wanted error: a code, words from the error's description, [AnyError], [NoAnswer] or
	// [ClusterUnavailable]. If Error is empty, the request must succeed.
	Error string `json:"error,omitempty"`
	// Within is the deadline for the wanted answer. A read is retried until then.
	Within time.Duration `json:"within,omitempty"`
	// OfKey says that the step gets the value of a key, for which a delete marker means that the key is not found.
	OfKey bool `json:"of_key,omitempty"`
}

// A Field is a test of the part of a [Reply] at Path, such as "state.messages".
type Field struct {
	Path string `json:"path"`
	Test string `json:"test,omitempty"` // AtLeast, AtMost, Not, or "" for equality
	Want Values `json:"want"`

	// Default is the field's value if the reply has the object In but not the field, because the server omits zero
	// values. Default is nil if the field is not known to exist, so that its name may be misspelt.
	Default *Value `json:"default,omitempty"`
	In      string `json:"in,omitempty"`
}

// Values of [Field.Test].
const (
	AtLeast = "at_least"
	AtMost  = "at_most"
	Not     = "not"
)

// Values of [Expectation.Error].
const (
	AnyError           = "true"                // the server refuses the request, for whatever reason
	ClusterUnavailable = "cluster unavailable" // see [Reply.Unavailable]
)

// LeaderWithin is how long a read is retried while the cluster cannot answer it.
const LeaderWithin = 20 * time.Second

// Compare describes how r differs from the expectation, or returns "" if the expectation holds. It returns an error if
// r shows neither, for example because a field name is misspelt.
func (e Expectation) Compare(r Reply) (difference string, err error) {
	if e.OfKey {
		r = r.ofKey()
	}
	if e.Error != "" {
		difference, err = e.compareError(r)
	} else {
		difference, err = e.compareFields(r)
	}
	if difference != "" || err != nil {
		return difference, err
	}
	// If the wanted result is a timeout, there is no arrival time that could be late.
	if e.Within > 0 && r.After > e.Within && r.Error != NoAnswer {
		return fmt.Sprintf("wanted %v, and got that only after %v", e, r.After.Round(time.Millisecond)), nil
	}
	return "", nil
}

// otherOutcome describes a reply whose error, or lack of an error, is not the wanted outcome.
func (e Expectation) otherOutcome(r Reply) string {
	if r.emptyFetch {
		return fmt.Sprintf("wanted %v, and got an empty fetch with the status %d (%s)", e, r.Code, r.Error)
	}
	return fmt.Sprintf("wanted %v, and got %s", e, cmp.Or(r.Problem(), "no error"))
}

func (e Expectation) compareError(r Reply) (difference string, _ error) {
	if r.Error != "" && e.matchesError(r) {
		return "", nil
	}
	if sentOnce := r.After == 0; sentOnce && e.MayBeElection(r) {
		// The request may even have taken effect. A correct server can cause that during a fault.
		return "", fmt.Errorf("%s, which does not show that the server refuses the request", e.otherOutcome(r))
	}
	return e.otherOutcome(r), nil
}

func (e Expectation) matchesError(r Reply) bool {
	code, parseErr := strconv.Atoi(e.Error)
	switch {
	case e.Error == ClusterUnavailable:
		return r.Unavailable()
	case e.Error == AnyError:
		outlastsElection := r.Lasting || r.After >= LeaderWithin
		return r.failed() && (!e.MayBeElection(r) || outlastsElection)
	case r.Error == NoAnswer:
		return e.Error == NoAnswer
	case parseErr == nil:
		return r.Code == code || r.status == code
	}
	// The words must begin where a word of the description does, so that "valid" does not match "invalid".
	pattern := regexp.QuoteMeta(strings.ToValidUTF8(e.Error, "?"))
	return regexp.MustCompile(`(?i)(^|\b|\W)` + pattern).MatchString(r.Error)
}

// MayBeElection reports whether the step wants [AnyError] and r is an error that a leader election can also cause. Such
// an error counts only if it outlasts an election. Otherwise any request sent just after a leader is killed would
// satisfy the expectation.
func (e Expectation) MayBeElection(r Reply) bool {
	return e.Error == AnyError && r.Unavailable()
}

func (e Expectation) compareFields(r Reply) (difference string, _ error) {
	// "No message" is an error only if no field is wanted. Otherwise the fields decide, as in {found: false}.
	wantsOnlySuccess := len(e.Fields) == 0
	if r.Refused() || wantsOnlySuccess && r.failed() {
		return e.otherOutcome(r), nil
	}
	unmet := Expectation{Within: e.Within} // with only the fields that are wrong
	var got []string
	for _, f := range e.Fields {
		values, err := f.valuesIn(r)
		if err != nil {
			return "", err
		}
		if !f.holds(values) {
			unmet.Fields = append(unmet.Fields, f)
			got = append(got, fmt.Sprintf("%s: %.200s", f.Path, f.print(values)))
		}
	}
	switch {
	case len(got) == 0:
		return "", nil
	case r.Error != "":
		return fmt.Sprintf("wanted %v, and got no message", unmet), nil
	}
	return fmt.Sprintf("wanted %v, and got {%s}", unmet, strings.Join(got, "; ")), nil
}

// valuesIn returns the field's values in a reply. If the field could not be checked when the script was read,
// valuesIn checks its name and its type now.
func (f Field) valuesIn(r Reply) (Values, error) {
	node, found := r.body.find(f.Path)
	if mayBeMisspelt := f.Default == nil; mayBeMisspelt {
		if !found {
			return nil, fmt.Errorf("the answer has no field %s: %.300s", f.Path, r.body.value.Text)
		}
		return node.values(), f.checkTypes(node.values())
	}
	if found {
		return node.values(), nil
	}
	if parent, _ := r.body.find(f.In); parent.fields != nil {
		return Values{*f.Default}, nil
	}
	return Values{{}}, nil // absent, like the object that would hold it
}

// checkTypes returns an error if a wanted value has a type that none of the answer's values has. Such a want would
// always fail, or with Not always hold, whatever the server does.
func (f Field) checkTypes(values Values) error {
	for _, want := range f.Want {
		fits := func(got Value) bool {
			if f.Test == AtLeast || f.Test == AtMost {
				return got.Type == TypeAbsent || got.Rat() != nil
			}
			_, sameType := want.matches(got)
			return sameType
		}
		if !slices.ContainsFunc(values, fits) {
			return fmt.Errorf("%s is the %s value %.200s, which cannot be compared with %v; want a value of that type, "+
				"and put only text in quotes", f.Path, values[0].Type, values[0], want)
		}
	}
	return nil
}

// holds applies the field's test. Equality compares the list as a whole; the other tests must hold for every item.
func (f Field) holds(values Values) bool {
	if f.Test == "" {
		return slices.EqualFunc(f.Want.orAbsent(), values, equalValues)
	}
	return !slices.ContainsFunc(values, f.excludes)
}

func equalValues(want, got Value) bool {
	equal, _ := want.matches(got)
	return equal
}

// excludes reports whether a single item fails a Not, AtLeast or AtMost test.
func (f Field) excludes(got Value) bool {
	wanted := f.Want.orAbsent()
	if f.Test == Not {
		return slices.ContainsFunc(wanted, func(want Value) bool { return equalValues(want, got) })
	}
	number, limit := got.Rat(), wanted[0].Rat()
	switch {
	case number == nil || limit == nil:
		return true
	case f.Test == AtLeast:
		return number.Cmp(limit) < 0
	}
	return number.Cmp(limit) > 0
}

// print formats values from the answer. It shows numbers as durations if the wanted value is a duration.
func (f Field) print(values Values) string {
	values = slices.Clone(values)
	for i, v := range values {
		if v.Type == TypeNumber && f.Want.orAbsent()[0].Type == TypeDuration {
			values[i].Type = TypeDuration
		}
	}
	return values.String()
}

// Settled reports whether a read needs no further attempt. sentAfter is the time from the read's first attempt until
// the attempt that got r was sent.
func (e Expectation) Settled(r Reply, sentAfter time.Duration) bool {
	if difference, err := e.Compare(r); difference == "" && err == nil {
		return true
	}
	if e.Within > 0 {
		return r.After+shortestPause > e.Within // another attempt would be too late
	}
	// Without a deadline, only an outage is worth another attempt.
	return !r.Unavailable() || sentAfter >= LeaderWithin
}

// Pauses between the attempts of a read.
const shortestPause, longestPause = 10 * time.Millisecond, 500 * time.Millisecond

// Pause returns how long to wait before a read's next attempt, elapsed after its first. Pauses get shorter towards
// the deadline. Otherwise a value that appeared in time could first be seen by an attempt that is too late.
func (e Expectation) Pause(elapsed time.Duration) time.Duration {
	if e.Within == 0 {
		return longestPause
	}
	return min(longestPause, (e.Within-elapsed)/2)
}

// Timeout returns how long a read's attempt waits for its answer, elapsed after the first attempt. The cluster drops
// a request during an election, and waiting for that request must not use up all the time until the deadline.
func (e Expectation) Timeout(usual, elapsed time.Duration) time.Duration {
	if e.Within == 0 || e.Error == NoAnswer || e.Error == ClusterUnavailable {
		return usual // a shorter timeout could itself cause the wanted error
	}
	return min(usual, max(time.Second, (e.Within-elapsed)/2))
}

// String formats the expectation, for example as "{state.messages: 0} within 10s".
func (e Expectation) String() string {
	var parts []string
	for _, f := range e.Fields {
		parts = append(parts, strings.TrimSpace(f.Path+": "+strings.ReplaceAll(f.Test, "_", " "))+" "+f.Want.String())
	}
	text := "no error"
	switch {
	case e.Error == AnyError:
		text = "an error"
	case e.Error != "":
		text = "the error " + e.Error
	case len(parts) > 0:
		text = "{" + strings.Join(parts, "; ") + "}"
	}
	if e.Within > 0 {
		text += fmt.Sprint(" within ", e.Within)
	}
	return text
}
