package nightly

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/cluster/program"
)

const (
	// NightsFile is the name of the record in the folder of a night.
	NightsFile = "nights.json"

	nightsFormat = "unibus-nights/1"
	keptNights   = 14

	maxNightsBytes = 32 << 20
)

// Nights is the record of the last nights.
type Nights struct {
	Format string  `json:"format"`
	Nights []Night `json:"nights"` // the latest first
	// Admitted is the last build that passed a whole night, as "membershipd@COMMIT". It outlasts that night's entry.
	// A build without a commit is "membershipd@VERSION", and only [SourceFile] has its source.
	Admitted string `json:"admitted,omitempty"`
}

// A Night is known by its seed: a second attempt replaces the first.
type Night struct {
	Seed     uint64            `json:"seed"`
	Outcomes []reports.Outcome `json:"outcomes"`
}

// ReadNights returns an empty record if the file does not exist.
func ReadNights(path string) (n Nights, err error) {
	err = readJSON(path, nightsFormat, &n)
	if errors.Is(err, fs.ErrNotExist) {
		return Nights{Format: nightsFormat}, nil
	}
	if err != nil {
		return n, fmt.Errorf("read %s: %w; move it away to begin a new record", path, err)
	}
	return n, nil
}

// Add records a night, and returns the outcomes of the others.
func (n *Nights) Add(tonight Night) (earlier []reports.Outcome) {
	others := slices.DeleteFunc(n.Nights, func(other Night) bool { return other.Seed == tonight.Seed })
	others = others[:min(len(others), keptNights)]
	for _, other := range others {
		earlier = append(earlier, other.Outcomes...)
	}
	n.Nights = append([]Night{tonight}, others...)
	return earlier
}

// Baseline is the build with which the next night compares its failures.
func (n *Nights) Baseline() string { return cmp.Or(n.Admitted, program.LastRelease) }

// Write replaces the file as a whole.
func (n *Nights) Write(path string) error { return writeJSON(path, *n) }
