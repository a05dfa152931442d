package explore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file implements the corpus, which guides the search by coverage as in a fuzzer and carries over from one
// exploration to the next.
//
// The search starts one simulated cluster after another, and branches several runs from a snapshot of each. A run's
// gain measures how much rare code and state it reached (see novelty.go). Gains fall as a search goes on, so runs are
// ranked by score: the gain divided by the recent mean gain. If the best run of a cluster scores above 1, it is stored
// as a sample, from which mutate.go derives later clusters.

const (
	// CorpusFile is the default name of the corpus file in the findings directory.
	CorpusFile   = "corpus.json"
	corpusFormat = "unibus-corpus/1"

	maxSamples = 256
	maxScore   = 8    // caps the score, so that one lucky run cannot dominate the corpus
	minScore   = 0.25 // samples below this are dropped; each use halves a sample's score
	// gainWindow is the approximate number of runs over which the mean gain is averaged.
	gainWindow = 8
)

// A corpus holds the coverage and the best runs of past explorations.
type corpus struct {
	Format string `json:"format"`
	Seeds  uint64 `json:"seeds"` // number of seeds used, counted from Options.Seed
	// First and Later are the mean gains of a cluster's first run and of its later runs. They are separate
	// because the first run also gets credit for the cluster's start.
	First   meanGain `json:"first"`
	Later   meanGain `json:"later"`
	Samples []sample `json:"samples"`
	Themes  []string `json:"themes,omitempty"` // workload features that await their turn as a cluster's focus
	reached          // the coverage counts (Blocks, States) and the mutex; see novelty.go
}

// A sample is the best-scoring run of a cluster, with that cluster's recipe: its randomly chosen topology, workloads
// and kinds of faults.
type sample struct {
	recipe
	Reseeds []Reseed          `json:"reseeds"` // the times at which the run switched to a new random seed
	Steps   []engine.StepSpec `json:"steps,omitempty"`
	Score   float64           `json:"score"`
}

// meanGain is an exponential moving average of the gain of runs.
type meanGain float64

// score returns gain as a multiple of the average, capped at maxScore, and updates the average.
func (avg *meanGain) score(gain float64) float64 {
	const least = 1 // lower limit of the divisor: late in a search most runs gain nothing
	// Everything is new when there is no average yet, so that gain is untypically high. Start from a fraction of it.
	if *avg <= 0 {
		*avg = meanGain(max(least, gain/4))
		return 0
	}
	mean := max(float64(*avg), least)
	// Cap the gain here too, so that one outlier does not depress the scores of the following runs.
	*avg += (meanGain(min(gain, maxScore*mean)) - *avg) / gainWindow
	return min(gain/mean, maxScore)
}

// add adds samples, and keeps the best maxSamples of those that score at least minScore.
func (c *corpus) add(samples ...sample) {
	c.Samples = slices.DeleteFunc(append(c.Samples, samples...), func(s sample) bool { return s.Score < minScore })
	slices.SortStableFunc(c.Samples, func(a, b sample) int { return cmp.Compare(b.Score, a.Score) })
	c.Samples = c.Samples[:min(len(c.Samples), maxSamples)]
}

// take picks a sample that fits, with a probability proportional to its score, and halves the score. If the
// scores add up to less than maxScore it may pick none, so that a weak corpus gives way to new recipes.
func (c *corpus) take(rng *rand.Rand, fits func(sample) bool) (sample, bool) {
	var fitting []*sample
	var total float64
	for i := range c.Samples {
		if s := &c.Samples[i]; fits(*s) {
			fitting = append(fitting, s)
			total = total + s.Score
		}
	}
	left := rng.Float64() * max(total, maxScore)
	for _, s := range fitting {
		if left -= s.Score; left < 0 {
			s.Score /= 2
			return *s, true
		}
	}
	return sample{}, false
}

// errNoCorpus means that a file does not look like a corpus, so an exploration must not overwrite it.
var errNoCorpus = errors.New("not a corpus file; choose another path")

// readCorpus reads a corpus file. It never returns nil: the corpus is empty if the file does not exist or on
// error.
func readCorpus(file string) (*corpus, error) {
	const maxBytes = 256 << 20
	b, err := spelling.ReadFile(file, maxBytes)
	if file == "" || errors.Is(err, os.ErrNotExist) {
		return &corpus{}, nil
	}
	c := &corpus{}
	if err == nil {
		err = json.Unmarshal(b, c)
	}
	if err == nil && c.Format == corpusFormat {
		c.add() // sort and prune the samples
		return c, nil
	}
	// The file is unusable. Unless its name or content shows that it was a corpus, it may be another file of the
	// user.
	if filepath.Base(file) != CorpusFile && !bytes.Contains(b, []byte(`"unibus-corpus/`)) {
		err = errNoCorpus
	} else if err == nil {
		err = fmt.Errorf("its format is not %s", corpusFormat)
	}
	return &corpus{}, fmt.Errorf("read %s: %w", file, err)
}

// write replaces the file atomically, so that a killed exploration never leaves a partial corpus.
func (c *corpus) write(file string) error {
	c.mu.Lock()
	c.Format = corpusFormat
	b, err := json.Marshal(c)
	c.mu.Unlock()
	if err != nil {
		return fmt.Errorf("encode the corpus: %w", err)
	}
	temp := fmt.Sprintf("%s.%d", file, os.Getpid())
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return fmt.Errorf("save the corpus: %w", err)
	}
	if err := os.WriteFile(temp, b, 0o644); err != nil {
		return fmt.Errorf("save the corpus: %w", err)
	}
	if err := os.Rename(temp, file); err != nil {
		return fmt.Errorf("save the corpus: %w", err)
	}
	return nil
}

// MergeCorpora merges the corpus files in the shard directories dirs into one in the directory out. It skips
// files that it cannot read, and names them in notes.
func MergeCorpora(dirs []string, out string) (notes []string, err error) {
	whole := &corpus{}
	for _, dir := range dirs {
		c, err := readCorpus(filepath.Join(dir, CorpusFile))
		if err != nil {
			notes = append(notes, fmt.Sprintf("a corpus is left out: %v", err))
		}
		if c.Format == "" { // the file is missing or unusable
			continue
		}
		if whole.Format != "" {
			c.Themes = intersectNames(c.Themes, whole.Themes) // keep the themes that no shard has used
		}
		whole.Themes = c.Themes
		whole.useNumbering(c.Numbering) // forgets the block coverage so far if it is from another build
		whole.Format = c.Format
		whole.Seeds = max(whole.Seeds, c.Seeds)
		whole.First = max(whole.First, c.First)
		whole.Later = max(whole.Later, c.Later)
		whole.Blocks, whole.States = whole.Blocks.merged(c.Blocks), whole.States.merged(c.States)
		whole.add(slices.DeleteFunc(c.Samples, func(s sample) bool { // shards may begin with the same corpus
			return slices.ContainsFunc(whole.Samples, func(o sample) bool {
				return o.Seed == s.Seed && slices.Equal(o.Reseeds, s.Reseeds)
			})
		})...)
	}
	if whole.Format == "" {
		return notes, nil
	}
	return notes, whole.write(filepath.Join(out, CorpusFile))
}
