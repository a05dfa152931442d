package nightly

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file keeps the outcomes of recent nightly runs in the output folder, so that a run can be compared with earlier
// ones and with the last build that passed.

const (
	// HistoryFile is the name of the file that stores [History] in the output folder.
	HistoryFile = "nights.json"

	nightsFormat = "unibus-nights/1"
	keptNights   = 14

	maxJSONBytes = 32 << 20
)

// History holds the outcomes of recent nightly runs.
type History struct {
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
	Seed     uint64           `json:"seed"`
	Outcomes []render.Outcome `json:"outcomes"`
}

// ReadHistory reads the history at path. It returns an empty history if the file does not exist.
func ReadHistory(path string) (n History, err error) {
	err = readJSON(path, nightsFormat, &n)
	if errors.Is(err, fs.ErrNotExist) {
		return History{Format: nightsFormat}, nil
	}
	if err != nil {
		return n, fmt.Errorf("read %s: %w; move the file elsewhere to start a new record", path, err)
	}
	return n, nil
}

// Add records a run, keeps the most recent keptNights other runs, and returns their outcomes.
func (n *History) Add(tonight Night) (earlier []render.Outcome) {
	others := slices.DeleteFunc(n.Nights, func(other Night) bool { return other.Seed == tonight.Seed })
	others = others[:min(len(others), keptNights)]
	for _, other := range others {
		earlier = append(earlier, other.Outcomes...)
	}
	n.Nights = append([]Night{tonight}, others...)
	return earlier
}

// Baseline returns the build that the next run is compared with: the admitted build, or else the last release.
func (n *History) Baseline() string { return cmp.Or(n.Admitted, program.LastRelease) }

// Write atomically replaces the file at path.
func (n *History) Write(path string) error { return writeJSON(path, *n) }
