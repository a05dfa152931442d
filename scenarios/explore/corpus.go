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
	"github.com/unibus/unibus/sut/spelling"
)

const (
	// CorpusFile is the usual name of a corpus, beside the findings.
	CorpusFile   = "corpus.json"
	corpusFormat = "unibus-corpus/1"

	maxSamples = 256
	maxScore   = 8    // so that no lucky run takes over
	minScore   = 0.25 // a sample loses half its score each time that it is used
	// usualOver is about how many runs the usual gain is the mean of. It falls as the search goes on.
	usualOver = 8
)

// A corpus is what an exploration has learned. The next one goes on from there.
type corpus struct {
	Format string `json:"format"`
	Seeds  uint64 `json:"seeds"` // that were used, from Options.Seed on
	// The first run of a cluster gains by its start, and the others gain by their faults.
	First   usual    `json:"first"`
	Later   usual    `json:"later"`
	Samples []sample `json:"samples"`
	Themes  []string `json:"themes,omitempty"` // that have not had their turn
	reached
}

// A sample is the best run of a cluster. It reached more that is rare than the runs of its time did.
type sample struct {
	recipe
	Reseeds []Reseed          `json:"reseeds"`
	Steps   []engine.StepSpec `json:"steps,omitempty"`
	Score   float64           `json:"score"`
}

// usual is the mean gain of recent runs.
type usual float64

// score returns how many times the usual gain a run has, and counts it.
func (u *usual) score(gain float64) float64 {
	const least = 1 // late in a search most runs gain nothing
	if *u <= 0 {    // to the first run everything is new
		*u = usual(max(least, gain/4))
		return 0
	}
	mean := max(float64(*u), least)
	*u += (usual(min(gain, maxScore*mean)) - *u) / usualOver
	return min(gain/mean, maxScore)
}

// add keeps the samples with the highest scores.
func (c *corpus) add(samples ...sample) {
	c.Samples = slices.DeleteFunc(append(c.Samples, samples...), func(s sample) bool { return s.Score < minScore })
	slices.SortStableFunc(c.Samples, func(a, b sample) int { return cmp.Compare(b.Score, a.Score) })
	c.Samples = c.Samples[:min(len(c.Samples), maxSamples)]
}

// take draws one of the samples that fit, by their scores. The lower these are together, the more often
// it returns none.
func (c *corpus) take(rng *rand.Rand, fits func(sample) bool) (sample, bool) {
	var fitting []*sample
	var total float64
	for i := range c.Samples {
		if s := &c.Samples[i]; fits(*s) {
			fitting, total = append(fitting, s), total+s.Score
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

// errNoCorpus is for a file that an exploration must not replace.
var errNoCorpus = errors.New("it is no corpus; name another file")

// readCorpus returns an empty corpus if there is no file, and together with any error.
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
		c.add()
		return c, nil
	}
	if filepath.Base(file) != CorpusFile && !bytes.Contains(b, []byte(`"unibus-corpus/`)) {
		err = errNoCorpus
	}
	return &corpus{}, fmt.Errorf("read %s: %w", file, cmp.Or(err, fmt.Errorf("its format is not %s", corpusFormat)))
}

// write replaces the file at once, so that an exploration which is killed leaves a whole one.
func (c *corpus) write(file string) error {
	c.mu.Lock()
	c.Format = corpusFormat
	b, err := json.Marshal(c)
	c.mu.Unlock()
	next := fmt.Sprintf("%s.%d", file, os.Getpid())
	if err = cmp.Or(err, os.MkdirAll(filepath.Dir(file), 0o755)); err == nil {
		err = os.WriteFile(next, b, 0o644)
	}
	if err == nil {
		err = os.Rename(next, file)
	}
	if err != nil {
		return fmt.Errorf("save the corpus: %w", err)
	}
	return nil
}

// MergeCorpora joins those in the folders of shards into one in the folder out. Its notes name the
// files that it cannot read.
func MergeCorpora(dirs []string, out string) (notes []string, err error) {
	whole := &corpus{}
	for _, dir := range dirs {
		c, err := readCorpus(filepath.Join(dir, CorpusFile))
		if err != nil {
			notes = append(notes, fmt.Sprintf("a corpus is left out: %v", err))
		}
		if c.Format == "" {
			continue
		}
		if whole.Format != "" {
			c.Themes = among(c.Themes, whole.Themes)
		}
		whole.Themes = c.Themes
		whole.useNumbering(c.Numbering)
		whole.Format, whole.Seeds = c.Format, max(whole.Seeds, c.Seeds)
		whole.First, whole.Later = max(whole.First, c.First), max(whole.Later, c.Later)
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
