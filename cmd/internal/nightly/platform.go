package nightly

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
)

// Platform returns the GOOS/GOARCH of env, such as "linux/arm64", for matching against [Column.SkipOn].
func Platform(env reports.Environment) string { return env.OS + "/" + env.Arch }

// On divides the column's scenarios into those that must run on a platform, and those that the plan
// skips there.
func (c Column) On(platform string) (run, skipped []engine.Scenario) {
	var listed []string
	for pattern, words := range c.SkipOn {
		if anyMatch([]string{pattern}, platform) {
			listed = append(listed, words...)
		}
	}
	names, _ := c.Scenarios() // Parse has checked them
	all := scenarios.All()
	for _, name := range names {
		s := all[slices.IndexFunc(all, func(s engine.Scenario) bool { return s.Name == name })]
		if slices.Contains(listed, s.Name) {
			skipped = append(skipped, s)
		} else {
			run = append(run, s)
		}
	}
	return run, skipped
}

// checkSkips validates SkipOn against the column's scenario names. Families are not accepted, because a
// scenario added to a family later would be skipped unnoticed.
func (c Column) checkSkips(names []string) error {
	for pattern, listed := range c.SkipOn {
		if _, err := path.Match(pattern, ""); err != nil || strings.Count(pattern, "/") != 1 {
			return fmt.Errorf("skip_on has %q; want a platform such as linux/arm64 or darwin/*", pattern)
		}
		for _, name := range listed {
			if !slices.Contains(names, name) {
				return fmt.Errorf("skip_on has %s, which is none of its scenarios", name)
			}
		}
	}
	return nil
}

// Names returns the names of the scenarios in list.
func Names(list []engine.Scenario) (names []string) {
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}

// SkippedOf filters words, which name scenarios or families, down to those that the plan skips entirely on
// platform. A word that matches none of the column's scenarios is dropped.
func (c Column) SkippedOf(platform string, words []string) []string {
	run, skipped := c.On(platform)
	return slices.DeleteFunc(slices.Clone(words), func(word string) bool {
		matches := func(s engine.Scenario) bool { return s.Name == word || s.Family == word }
		return slices.ContainsFunc(run, matches) || !slices.ContainsFunc(skipped, matches)
	})
}
