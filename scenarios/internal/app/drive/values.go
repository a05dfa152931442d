package drive

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"sync"
)

// This file issues the unique values that a driver, a load generator for the user's application, puts into its
// requests. It also finds them again in NATS messages and database output, so that the checkers can follow a request
// to its effects. With the prefix 1234, the eighth request gets the number 1234000007, or a UUID that ends in those
// digits.

const (
	serialDigits = 6
	maxValues    = 1_000_000
)

// A value identifies one request. It has ten digits: a four-digit prefix for the run and a serial
// number. The prefix is between 1001 and 1599, so the number fits in an int32 and cannot be
// mistaken for a recent Unix time.
type value string

// id returns v as a UUID. The UUID ends in v's digits, so one search finds both forms.
func (v value) id() string { return "c4a05000-0000-4000-8000-aa" + string(v) }

// Values issues the unique values of one run and recognizes them in text. It is safe for concurrent
// use.
type Values struct {
	prefix []byte

	mu     sync.Mutex
	issued []string // indexed by serial number, in the form that the history records
}

// NewValues returns a Values with a random prefix. The prefix does not depend on the run's seed,
// because a database may still hold rows from an earlier run with the same seed.
func NewValues() *Values { return &Values{prefix: []byte(strconv.Itoa(1001 + rand.IntN(599)))} }

// next returns a new value and its name in the history, which is the UUID form if asID is set. Both
// are empty once maxValues have been issued.
func (vs *Values) next(asID bool) (v value, name string) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if len(vs.issued) == maxValues {
		return "", ""
	}
	name = fmt.Sprintf("%s%0*d", vs.prefix, serialDigits, len(vs.issued))
	v = value(name)
	if asID {
		name = v.id()
	}
	vs.issued = append(vs.issued, name)
	return v, name
}

// FindAll returns the name of every issued value in text, once per occurrence.
//
// A value may touch other digits: a template can put them there, as can an escape such as "%22" or
// the next field's tag in a protobuf message. Only timestamps are excluded. A coarse clock pads
// them with zeros, so that 1799075651234000000 would otherwise contain 1234000000, the first value
// of a run.
func (vs *Values) FindAll(text []byte) (names []string) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for from := 0; len(vs.issued) > 0; {
		offset := bytes.Index(text[from:], vs.prefix)
		at := from + offset
		end := at + len(vs.prefix) + serialDigits
		if offset < 0 || end > len(text) {
			break
		}
		serial, err := strconv.ParseUint(string(text[end-serialDigits:end]), 10, 32)
		if err != nil || int(serial) >= len(vs.issued) || inTimestamp(text, at) {
			from = at + 1
			continue
		}
		names = append(names, vs.issued[serial])
		from = end
	}
	return names
}

// unixTime matches a number at the start of a text if it is a Unix time from 2020 to 2039, in
// milliseconds, microseconds or nanoseconds.
var unixTime = regexp.MustCompile(`^(1[6-9]|2[01])\d{8}(\d{3}){1,3}(\D|$)`)

// inTimestamp reports whether the digit at text[at] is part of a number that unixTime matches.
func inTimestamp(text []byte, at int) bool {
	start := len(bytes.TrimRight(text[:at], "0123456789"))
	return unixTime.Match(text[start:])
}

// FindDistinct returns the sorted, distinct names of the issued values in the parts of a message.
func (vs *Values) FindDistinct(parts ...[]byte) (names []string) {
	for _, part := range parts {
		names = append(names, vs.FindAll(part)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
