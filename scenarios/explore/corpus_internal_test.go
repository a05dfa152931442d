package explore

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

func TestRareBlocksGainLessEachTime(t *testing.T) {
	var r reached
	for i, c := range []struct {
		numbering string
		want      float64
	}{{"a", 2}, {"a", 1}, {"a", 0.5}, {"a", 0.25}, {"a", 0}, {"another build", 2}} {
		v := visit{all: &r}
		if v.addCode(c.numbering, []int{7, 900, 7}, &simulation.Coverage{}); v.gain != c.want {
			t.Errorf("cluster %d gains %v, want %v", i+1, v.gain, c.want)
		}
	}
}

func sampleOf(seed uint64, score float64) sample {
	return sample{recipe: recipe{Start: Start{Seed: seed}}, Score: score}
}

func TestACorpusKeepsItsBestSamples(t *testing.T) {
	var c corpus
	for i := range 2 * maxSamples {
		c.add(sampleOf(uint64(i), float64(i)))
	}
	if len(c.Samples) != maxSamples || c.Samples[maxSamples-1].Seed != maxSamples {
		t.Fatalf("%d samples are left, down to %+v", len(c.Samples), c.Samples[len(c.Samples)-1])
	}
	const best = 2*maxSamples - 1
	got, ok := c.take(rand.New(rand.NewPCG(1, 1)), func(s sample) bool { return s.Seed == best })
	if !ok || got.Seed != best || c.Samples[0].Score != best/2. {
		t.Errorf("took %+v, and left %+v", got, c.Samples[0])
	}
}

func TestCorporaAreMerged(t *testing.T) {
	dirs, out := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}, t.TempDir()
	a := corpus{Seeds: 9, Samples: []sample{sampleOf(1, 2), sampleOf(2, 3)}, reached: reached{Blocks: tally{1, 3}}}
	b := corpus{Seeds: 8, Samples: []sample{sampleOf(1, 2), sampleOf(3, 4)}, reached: reached{Blocks: tally{2, 0, 1}}}
	if err := errors.Join(a.write(filepath.Join(dirs[0], CorpusFile)), b.write(filepath.Join(dirs[1], CorpusFile)),
		os.WriteFile(filepath.Join(dirs[2], CorpusFile), []byte(`{"format":`), 0o600)); err != nil {
		t.Fatal(err)
	}
	if notes, err := MergeCorpora(dirs, out); err != nil || len(notes) != 1 {
		t.Fatalf("the notes are %q (%v)", notes, err)
	}
	got := must(readCorpus(filepath.Join(out, CorpusFile)))(t)
	if want := []sample{sampleOf(3, 4), sampleOf(2, 3), sampleOf(1, 2)}; got.Seeds != 9 ||
		!reflect.DeepEqual(got.Samples, want) || !slices.Equal(got.Blocks, tally{2, 3, 1}) {
		t.Errorf("the corpus is %+v", got)
	}
}

func TestOnlyACorpusIsReplaced(t *testing.T) {
	for _, c := range []struct {
		name, content string
		replaced      bool
	}{{CorpusFile, "\x00", true}, {"night", `{"format":"unibus-corpus/0"}`, true}, {"notes.txt", "mine", false}} {
		file := filepath.Join(t.TempDir(), c.name)
		if err := os.WriteFile(file, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readCorpus(file); got == nil || err == nil || errors.Is(err, errNoCorpus) == c.replaced {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// A corpus may come from other options. Its samples must not bring back what these leave out.
func TestMutationsKeepToTheOptions(t *testing.T) {
	t.Parallel()
	wide := swarmOf(t, cluster.NATSServer, program.LatestServer, Options{Workloads: []string{"publish"}})
	narrow := swarmOf(t, cluster.NATSServer, program.LatestServer, Options{Workloads: []string{"publish"},
		Topologies: []string{variant.DefaultTopology}, Verbs: []string{"kill"}})
	var c corpus
	for seed := range uint64(20) {
		s := sample{recipe: wide.draw(seed), Reseeds: []Reseed{{0, seed}}, Score: maxScore}
		s.Steps = drawSteps(wide.spaceOf(s.recipe), branchPoint{run: s.run()}, seed)
		c.add(s)
	}
	for seed := range uint64(40) {
		s := narrow.next(&c, seed)
		if s.Topology != "" || len(s.Steps) > 0 && !narrow.couldGenerateRun(s) ||
			!slices.Equal(narrow.spaceOf(s.recipe).UsableVerbs(), []string{"kill"}) {
			t.Errorf("the next cluster is %+v", s)
		}
	}
	if !slices.ContainsFunc(c.Samples, func(s sample) bool { return s.Score < maxScore }) {
		t.Error("no sample was used")
	}
}

func TestAForkKeepsTheBeginningOfARun(t *testing.T) {
	s := swarmOf(t, cluster.NATSServer, program.LatestServer, Options{Workloads: []string{"publish"}})
	for seed := range uint64(10) {
		r := s.draw(seed)
		sp, old := s.spaceOf(r), Run{Start: r.Start, Reseeds: []Reseed{{0, 7}}}
		old.Steps = drawSteps(sp, branchPoint{run: old}, seed)
		run := forkRun(sp, old, 99)
		at := run.Reseeds[1].At
		if err := run.check(sp.Topology); err != nil || at <= 0 || at >= r.FaultsFor || run.Reseeds[0] != old.Reseeds[0] ||
			!slices.Equal(Run{Steps: stepsBetween(run.Steps, 0, at)}.Lines(),
				Run{Steps: stepsBetween(old.Steps, 0, at)}.Lines()) {
			t.Errorf("%+v is no fork of %+v (%v)", run, old, err)
		}
	}
}
