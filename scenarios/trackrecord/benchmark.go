package trackrecord

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
	"github.com/unibus/unibus/sut/cluster"
)

//go:embed benchmark/*.yaml
var benchmarkFiles embed.FS

// The parts of the benchmark. See benchmark/README.md.
const (
	openPart    = "open"
	heldOutPart = "held-out"
)

// A drawnBug is a fix of nats-server that was drawn at random.
type drawnBug struct {
	Pull       int              `yaml:"pull"`
	Class      string           `yaml:"class"`
	What       string           `yaml:"what"`
	Has        string           `yaml:"has"`
	Fixed      string           `yaml:"fixed"`
	Signatures []bugs.Signature `yaml:"signatures"`

	part string
}

func drawnBugs() (all []drawnBug, err error) {
	for _, part := range []string{openPart, heldOutPart} {
		text, err := benchmarkFiles.ReadFile("benchmark/" + part + ".yaml")
		if err != nil {
			return nil, err
		}
		var list []drawnBug
		d := yaml.NewDecoder(bytes.NewReader(text))
		d.KnownFields(true)
		if err := d.Decode(&list); err != nil {
			return nil, fmt.Errorf("read the %s part of the benchmark: %w", part, err)
		}
		for _, b := range list {
			b.part = part
			all = append(all, b)
		}
	}
	return all, nil
}

// A Benchmark measures how many real bugs plain exploration finds.
type Benchmark struct {
	Dir     string // has a folder of findings for each release
	HeldOut bool   // also score the held-out part

	// Runs on each release. With 0 nothing is explored, and Dir is scored as it is.
	Runs    int
	Seed    uint64
	Workers int
	Log     io.Writer
}

// Run explores the releases that the score needs, and returns it.
func (b Benchmark) Run(ctx context.Context) (Score, error) {
	all, err := drawnBugs()
	if err != nil {
		return Score{}, err
	}
	if entries, _ := os.ReadDir(b.Dir); b.Runs > 0 && len(entries) > 0 { // a missing folder is empty
		return Score{}, fmt.Errorf("%s is not empty; remove it, or score it with --score", b.Dir)
	}
	explored := map[string]bool{}
	for _, bug := range all {
		if b.Runs == 0 || explored[bug.Has] {
			continue
		}
		if err := b.explore(ctx, bug.Has); err != nil {
			return Score{}, fmt.Errorf("explore %s: %w", bug.Has, err)
		}
		explored[bug.Has] = true
	}
	built := map[string]explore.Setup{}
	score, err := b.score(all, func(t trial) (int, error) { return b.try(ctx, t, built) })
	for _, setup := range built {
		err = errors.Join(err, setup.Close(ctx))
	}
	return score, err
}

func buildOf(release string) string {
	return cluster.Build{Kind: cluster.NATSServer, Version: release}.String()
}

// explore does what 'chaos explore --runs' does. It knows nothing about the bugs.
func (b Benchmark) explore(ctx context.Context, release string) error {
	setup, err := explore.Prepare(ctx, explore.Target{Build: buildOf(release)}, b.Log)
	if err != nil {
		return err
	}
	dir, saved := filepath.Join(b.Dir, release), map[string]explore.Finding{}
	var files []string
	save := func(f explore.Finding) error {
		file, err := f.Save(dir)
		saved[file], files = f, append(files, file)
		return err
	}
	sum, err := explore.Explore(ctx, setup, explore.Options{Seed: b.Seed, Runs: b.Runs, Workers: b.Workers,
		Found: save, Example: save})
	if err := errors.Join(err, ctx.Err(), setup.Close(ctx)); err != nil {
		return err
	}
	for _, file := range files {
		sum.Saved(saved[file], file)
	}
	_, _ = fmt.Fprintln(b.Log, release, sum)
	return sum.Write(dir)
}
