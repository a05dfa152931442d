package outdir

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/reports/verify"
)

// ErrShards is wrapped by Join: the folders are not the shards of one run.
var ErrShards = errors.New("these are not all shards of one run")

// JoinedRun is a sharded run, put together.
type JoinedRun struct {
	Info    reports.RunInfo
	Bundles []string // folders, sorted by name
}

// Join verifies every bundle of every shard. A shard is a folder with an index. All bundles must be
// of one run, see [Consistent], and every planned scenario must have exactly one that counts.
func Join(shards []string, setsSync func(scenario string) bool) (JoinedRun, error) {
	var run JoinedRun
	var errs []error
	found := map[string]string{} // folders, by their name
	one := Consistent{SetsSync: setsSync, sharded: len(shards) > 1}
	for i, dir := range shards {
		x, err := readIndexFile(dir)
		if err != nil {
			return run, fmt.Errorf("shard %s: %w", dir, err)
		}
		if i == 0 {
			run.Info = x.Info
		}
		run.Info.Seconds = max(run.Info.Seconds, x.Info.Seconds) // they ran side by side
		errs = append(errs, joinShard(dir, found, &one))
	}
	for _, name := range one.Plan.Scenarios {
		if found[name] == "" {
			errs = append(errs, fmt.Errorf("%w: no shard has %s", ErrShards, name))
		}
	}
	run.Bundles = slices.SortedFunc(maps.Values(found),
		func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	run.Info.Shard = ""
	return run, errors.Join(errs...)
}

func joinShard(shard string, found map[string]string, one *Consistent) error {
	dirs, err := newestBundles(shard)
	if err != nil {
		return err
	}
	var errs []error
	proofs := map[string]reports.Proof{} // by folder
	for _, dir := range dirs {
		v, err := verify.Bundle(dir)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		name := v.Proof.Evidence.Scenario
		proofs[dir] = *v.Proof
		if proofs[filepath.Join(shard, name)].Replaces(*v.Proof) { // the repeat is sorted first
			name += StalledSuffix
		}
		switch first := found[name]; {
		case filepath.Base(dir) != name:
			errs = append(errs, fmt.Errorf("%w: %s holds the proof of %s", ErrShards, dir, name))
			continue
		case first != "":
			errs = append(errs, fmt.Errorf("%w: both %s and %s have %s", ErrShards, first, dir, name))
			continue
		}
		found[name] = dir
		if why := one.Add(dir, v.Proof.Evidence); why != "" {
			errs = append(errs, fmt.Errorf("%w: %s", ErrShards, why))
		}
	}
	for _, dir := range dirs {
		if p := proofs[dir]; p.Evidence.Repeats != "" && !p.Replaces(proofs[dir+StalledSuffix]) {
			errs = append(errs, fmt.Errorf("%w: the inconclusive run that %s repeats is missing", ErrShards, dir))
		}
	}
	return errors.Join(errs...)
}

// Consistent checks that bundles are of one run: they have the same seed, harness, build under test and sync policy,
// and the same plan or an extension of it. Otherwise a failed bundle could be replaced by one of another run.
type Consistent struct {
	// SetsSync tells which scenarios choose a sync policy of their own.
	SetsSync func(scenario string) bool

	Plan  reports.Plan  // the longest so far
	Build reports.Build // under test, of the first bundle that is not a negative control

	first map[string]sameValue // property -> its value in the first bundle that had one
	// sharded means that all plans must be equal, because a sharded run cannot be extended.
	sharded bool
}

type sameValue struct{ value, dir string }

// Add returns why a bundle is not of the same run as those before, or "".
func (c *Consistent) Add(dir string, ev reports.Evidence) string {
	if c.first == nil {
		c.first, c.Plan = map[string]sameValue{}, ev.Plan
	}
	properties := [][2]string{
		{"run", ev.Plan.Run}, {"seed", fmt.Sprint(ev.Seed)},
		{"harness", ev.Harness.Digest}, {"list of regressions", strings.Join(ev.Plan.Regressions, ",")},
		{"list of default scenarios", strings.Join(ev.Plan.Defaults, ",")},
	}
	plan := sameValue{strings.Join(ev.Plan.Scenarios, ","), dir}
	if c.sharded {
		properties = append(properties, [2]string{"plan", plan.value})
	}
	if ev.Variant == "" {
		if c.Build.Digest == "" {
			c.Build = ev.Build
		}
		properties = append(properties, [2]string{"build under test", ev.Build.Digest})
		ownSync := c.SetsSync != nil && c.SetsSync(ev.Scenario)
		if !ownSync && !slices.Contains(ev.Plan.Regressions, ev.Scenario) { // a user's file may choose one too
			properties = append(properties, [2]string{"sync policy", ev.Build.Sync})
		}
	}
	for _, p := range properties {
		was, ok := c.first[p[0]]
		if !ok {
			c.first[p[0]] = sameValue{p[1], dir}
			continue
		}
		if was.value != p[1] {
			return fromAnotherRun(p[0], sameValue{p[1], dir}, was)
		}
	}
	if !bundle.RecordsPlan(ev) { // the bundles that are there stand for the plan
		c.Plan.Scenarios = slices.Compact(slices.Sorted(slices.Values(append(c.Plan.Scenarios, ev.Scenario))))
		return ""
	}
	if !slices.Contains(ev.Plan.Scenarios, ev.Scenario) {
		return fmt.Sprintf("%s was not planned in run %s", dir, ev.Plan.Run)
	}
	switch {
	case ev.Plan.Includes(c.Plan):
		c.Plan = ev.Plan
		c.first["plan"] = plan
	case !c.Plan.Includes(ev.Plan):
		return fromAnotherRun("plan", plan, c.first["plan"])
	}
	return ""
}

func fromAnotherRun(property string, is, was sameValue) string {
	return fmt.Sprintf("%s is from another run than %s: its %s is %s, not %s; run its scenarios again into "+
		"an empty folder", is.dir, was.dir, property,
		text.BriefJSON(cmp.Or(is.value, "(none)")), text.BriefJSON(cmp.Or(was.value, "(none)")))
}
