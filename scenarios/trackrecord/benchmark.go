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

// The benchmark measures how many real nats-server bugs random exploration ('chaos explore') finds without knowing
// about them. It explores each release that has one of a random sample of fixed bugs, and then scores the findings
// (the saved plans of failed runs) against the bugs; see score.go. docs/explore.md has the result.
//
// The sample was picked as follows:
//
//  1. The population is the 457 pull requests that were merged into nats-server's main branch after v2.11.0 and up
//     to commit 1787eee03 (August 2026), have "fix" or "NRG" in their title, and change Go code in server/ other
//     than tests.
//  2. The pull requests were ordered by the SHA-256 of "1:NUMBER", where 1 is the seed.
//  3. Of the first 58, 33 fix a serious bug that is in a release: a loss, divergence, stall, duplicate, crash or
//     wrong quorum. Whether exploration can reach a bug played no part.
//  4. The eleven bugs with the lowest SHA-256 of "1:held-out:NUMBER" are held out.
//
// The bugs are assigned to only four affected releases, so that few builds are needed. A bug's fixed release is the
// next one with the fix that is on the module proxy, or v2.15.3 for a fix after v2.14.5. Both releases were
// determined from their source, and no bug was reproduced to confirm them. The classes and signatures are
// model-labelled, from each fix and its description.
//
// The score can err in both directions. A signature may miss a finding that shows its bug in other words, and only
// the saved runs, up to eight for each cause, are matched. A signature may also fit another bug that the same
// release fixes, and a rare failure may be absent from the fixed release by chance.
//
// To score another build of chaos, let it explore each release with '--runs 1000 --for 0 --out DIR/VERSION', and run
// 'chaos track-record --score DIR'. Older builds store fewer of the nodes' errors in a finding, so a signature that
// needs a log line matches their findings less often.

//go:embed benchmark/*.yaml
var benchmarkFiles embed.FS

const (
	// The two parts of the benchmark. The held-out bugs must not be looked at while tuning exploration.
	openPart    = "open"
	heldOutPart = "held-out"
)

// sampledBug is a fixed nats-server bug that was picked at random for the benchmark.
type sampledBug struct {
	Pull       int              `yaml:"pull"` // number of the pull request with the fix
	Class      string           `yaml:"class"`
	What       string           `yaml:"what"`
	Has        string           `yaml:"has"`        // a release that has the bug
	Fixed      string           `yaml:"fixed"`      // a release that has the fix
	Signatures []bugs.Signature `yaml:"signatures"` // patterns that match the bug's failures

	part string // openPart or heldOutPart
}

// sampledBugs returns the bugs of both parts of the benchmark.
func sampledBugs() (sample []sampledBug, err error) {
	for _, part := range []string{openPart, heldOutPart} {
		text, err := benchmarkFiles.ReadFile("benchmark/" + part + ".yaml")
		if err != nil {
			return nil, err
		}
		var list []sampledBug
		d := yaml.NewDecoder(bytes.NewReader(text))
		d.KnownFields(true)
		if err := d.Decode(&list); err != nil {
			return nil, fmt.Errorf("read the %s part of the benchmark: %w", part, err)
		}
		for _, b := range list {
			b.part = part
			sample = append(sample, b)
		}
	}
	return sample, nil
}

// A Benchmark measures how many real bugs plain exploration finds.
type Benchmark struct {
	Dir     string // holds a directory of findings for each release
	HeldOut bool   // also score the held-out part

	// Runs is the number of runs on each release. If it is 0, nothing is explored, and the existing content of Dir is
	// scored.
	Runs    int
	Seed    uint64
	Workers int
	Log     io.Writer
}

// Run explores each release that has a benchmark bug, and scores the findings.
func (b Benchmark) Run(ctx context.Context) (Score, error) {
	sample, err := sampledBugs()
	if err != nil {
		return Score{}, err
	}
	if entries, _ := os.ReadDir(b.Dir); b.Runs > 0 && len(entries) > 0 { // a missing folder is empty
		return Score{}, fmt.Errorf("%s is not empty; remove it, or score it with --score", b.Dir)
	}
	explored := map[string]bool{}
	for _, bug := range sample {
		if b.Runs == 0 || explored[bug.Has] {
			continue
		}
		if err := b.explore(ctx, bug.Has); err != nil {
			return Score{}, fmt.Errorf("explore %s: %w", bug.Has, err)
		}
		explored[bug.Has] = true
	}
	setups := map[string]explore.Setup{}
	score, err := b.score(sample, func(t trial) (int, error) { return b.runTrial(ctx, t, setups) })
	for _, setup := range setups {
		err = errors.Join(err, setup.Close(ctx))
	}
	return score, err
}

// buildOf returns the build name of a nats-server release.
func buildOf(release string) string {
	return cluster.Build{Kind: cluster.NATSServer, Version: release}.String()
}

// explore explores one release as 'chaos explore --runs' does, and saves the findings and a summary in the release's
// directory. It uses no knowledge of the bugs.
func (b Benchmark) explore(ctx context.Context, release string) error {
	setup, err := explore.Prepare(ctx, explore.Target{Build: buildOf(release)}, b.Log)
	if err != nil {
		return err
	}
	dir := filepath.Join(b.Dir, release)
	saved := map[string]explore.Finding{}
	var files []string
	save := func(f explore.Finding) error {
		file, err := f.Save(dir)
		saved[file] = f
		files = append(files, file)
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
