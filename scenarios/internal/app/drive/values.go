package drive

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
)

const (
	serialDigits = 6
	maxValues    = 1_000_000
)

// value is a number of ten digits. It fits 32 bits, and is no recent Unix time.
type value string

// id is the same value as a UUID.
func (v value) id() string { return "c4a05000-0000-4000-8000-aa" + string(v) }

// Values gives out the unique values of one run, and finds them again. It is safe for concurrent use.
type Values struct {
	prefix []byte

	mu    sync.Mutex
	named []string // as the record has them, by their serial numbers
}

// NewValues begins at random, whatever the seed: a database may have the rows of an earlier run.
func NewValues() *Values { return &Values{prefix: []byte(strconv.Itoa(1001 + rand.IntN(599)))} }

// next returns a value, and its name in the record. That is "" when all are used.
func (vs *Values) next(asID bool) (v value, name string) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if len(vs.named) == maxValues {
		return "", ""
	}
	name = fmt.Sprintf("%s%0*d", vs.prefix, serialDigits, len(vs.named))
	v = value(name)
	if asID {
		name = v.id()
	}
	vs.named = append(vs.named, name)
	return v, name
}

// Each returns the values in a text, as often as they occur.
func (vs *Values) Each(text []byte) (names []string) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for len(vs.named) > 0 {
		at := bytes.Index(text, vs.prefix)
		end := at + len(vs.prefix) + serialDigits
		if at < 0 || end > len(text) {
			break
		}
		serial, err := strconv.ParseUint(string(text[end-serialDigits:end]), 10, 32)
		if err != nil || int(serial) >= len(vs.named) {
			text = text[at+1:]
			continue
		}
		names, text = append(names, vs.named[serial]), text[end:]
	}
	return names
}

// In returns the different values in the parts of a message.
func (vs *Values) In(parts ...[]byte) (names []string) {
	for _, part := range parts {
		names = append(names, vs.Each(part)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
