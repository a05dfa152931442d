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
	// NightsFile is the name of the file that stores [Nights] in the output folder.
	NightsFile = "nights.json"

	nightsFormat = "unibus-nights/1"
	keptNights   = 14

	maxJSONBytes = 32 << 20
)

// Nights is the history of recent nightly runs.
type Nights struct {
	Format string  `json:"format"`
	Nights []Night `json:"nights"` // the latest first
	// Admitted is the last build that passed a whole nightly run, as "membershipd@COMMIT". It is kept after
	// that run has dropped out of Nights. A build without a commit is "membershipd@VERSION", and its source is
	// only available from [SourceFile].
	Admitted string `json:"admitted,omitempty"`
}

// A Night holds the outcomes of one nightly run. The seed identifies the run, so a rerun replaces the earlier
// attempt.
type Night struct {
	Seed     uint64            `json:"seed"`
	Outcomes []reports.Outcome `json:"outcomes"`
}

// ReadNights reads the history at path. It returns an empty history if the file does not exist.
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

// Add records a run, keeps the most recent keptNights other runs, and returns their outcomes.
func (n *Nights) Add(tonight Night) (earlier []reports.Outcome) {
	others := slices.DeleteFunc(n.Nights, func(other Night) bool { return other.Seed == tonight.Seed })
	others = others[:min(len(others), keptNights)]
	for _, other := range others {
		earlier = append(earlier, other.Outcomes...)
	}
	n.Nights = append([]Night{tonight}, others...)
	return earlier
}

// Baseline returns the build that the next run is compared with: the admitted build, or else the last release.
func (n *Nights) Baseline() string { return cmp.Or(n.Admitted, program.LastRelease) }

// Write atomically replaces the file at path.
func (n *Nights) Write(path string) error { return writeJSON(path, *n) }
