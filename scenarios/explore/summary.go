//go:build !wasip1

package explore

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"
)

// SummaryFile is beside the findings of an exploration.
const SummaryFile = "exploration.json"

// A Summary says what an exploration has done.
type Summary struct {
	Target
	Digest string `json:"digest"` // of the build
	Seed   uint64 `json:"seed"`
	Shard  int    `json:"shard"` // from 1
	Shards int    `json:"shards"`

	Runs    int    `json:"runs"`
	Virtual Offset `json:"virtual"` // that all runs together lasted
	Elapsed Offset `json:"elapsed"`
	// Failed counts the failing runs by [Failure.Name].
	Failed map[string]int `json:"failed"`
	// NotJudged counts other runs with too little evidence for a claim, by claim and reason.
	NotJudged map[string]int `json:"not_judged"`
	Functions int            `json:"functions"` // of the server
	Unreached []string       `json:"unreached"` // functions that no run has called
}

// String is one line.
func (s Summary) String() string {
	elapsed := time.Duration(s.Elapsed)
	return fmt.Sprintf("%7v  %d runs (%.0f a minute), %.1f virtual hours, %d of %d functions reached, %d findings",
		elapsed.Round(time.Second), s.Runs, float64(s.Runs)/max(elapsed, 1).Minutes(), time.Duration(s.Virtual).Hours(),
		s.Functions-len(s.Unreached), s.Functions, len(s.Failed))
}

// Write saves the summary in a folder.
func (s Summary) Write(dir string) error { return writeJSON(filepath.Join(dir, SummaryFile), s) }

// Merge joins the folders of all shards of an exploration. Of the findings with the same name it
// returns the one with the fewest faults.
func Merge(dirs []string) (Summary, []Finding, error) {
	shards, err := readShards(dirs)
	if err != nil {
		return Summary{}, nil, err
	}
	first, smallest := shards[0], map[string]Finding{}
	whole := Summary{Target: first.Target, Digest: first.Digest, Seed: first.Seed, Shard: 1, Shards: 1,
		Failed: map[string]int{}, NotJudged: map[string]int{}, Functions: first.Functions,
		Unreached: slices.Clone(first.Unreached)}
	for i, s := range shards {
		whole.add(s)
		for name := range s.Failed {
			f, err := ReadFinding(FindingFile(dirs[i], name))
			if err != nil {
				return Summary{}, nil, err
			}
			if have, ok := smallest[name]; !ok || len(f.Faults) < len(have.Faults) {
				smallest[name] = f
			}
		}
	}
	var found []Finding
	for _, name := range slices.Sorted(maps.Keys(smallest)) {
		found = append(found, smallest[name])
	}
	return whole, found, nil
}

// readShards refuses folders that are not exactly the shards of one exploration.
func readShards(dirs []string) ([]Summary, error) {
	if len(dirs) == 0 {
		return nil, errors.New("no shard is given")
	}
	shards, folder := make([]Summary, len(dirs)), map[int]string{}
	for i, dir := range dirs {
		s, first := &shards[i], &shards[0]
		switch err := readJSON(filepath.Join(dir, SummaryFile), s); {
		case err != nil:
			return nil, err
		case s.Target != first.Target || s.Digest != first.Digest || s.Seed != first.Seed || s.Shards != first.Shards:
			return nil, fmt.Errorf("%s and %s differ in their build, settings, seed or number of shards", dirs[0], dir)
		case folder[s.Shard] != "":
			return nil, fmt.Errorf("%s and %s are both shard %d", folder[s.Shard], dir, s.Shard)
		}
		folder[s.Shard] = dir
	}
	for i := 1; i <= shards[0].Shards; i++ {
		if folder[i] == "" {
			return nil, fmt.Errorf("shard %d of %d is missing", i, shards[0].Shards)
		}
	}
	return shards, nil
}

// add counts a shard that ran at the same time.
func (s *Summary) add(shard Summary) {
	s.Runs, s.Virtual, s.Elapsed = s.Runs+shard.Runs, s.Virtual+shard.Virtual, max(s.Elapsed, shard.Elapsed)
	for name, n := range shard.Failed {
		s.Failed[name] += n
	}
	for why, n := range shard.NotJudged {
		s.NotJudged[why] += n
	}
	s.Unreached = slices.DeleteFunc(s.Unreached, func(f string) bool { return !slices.Contains(shard.Unreached, f) })
}
