//go:build !wasip1

package simulated

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
)

// masks has the placeholder of each text that stays outside the simulation. Computing takes virtual
// time, so even the length of a path would change the run.
type masks map[string]string

// of returns the placeholder of a text, which can serve as a path.
func (m masks) of(text string) string {
	if text != "" && m[text] == "" {
		m[text] = fmt.Sprintf("/host/%06d", len(m))
	}
	return m[text]
}

func (m masks) build(b cluster.Build) cluster.Build {
	b.Commit = "" // no placeholder: a copy without git must give the same run
	if filepath.IsAbs(b.Source) {
		b.Source = m.of(b.Source)
	}
	return b
}

func withMaskedKeys[V any](values map[string]V, m masks) map[string]V {
	masked := map[string]V{}
	for key, value := range values {
		masked[cmp.Or(m[key], key)] = value
	}
	return masked
}

// masked returns the job as the harness gets it: without what tells one host, folder or call from another.
func (j Job) masked() (Job, masks) {
	m := masks{}
	j.RunID, j.Plan = "simulated", reports.Plan{}
	j.Env = reports.Environment{Backend: j.Env.Backend, Clusters: min(j.Env.Clusters, 2)} // claims ask: alone or not
	if content, err := plan.MaskHostStrings(j.Experiment, m.of); err == nil {             // not every job has a plan
		j.Experiment = content
	}
	j.Files, j.Builds = withMaskedKeys(j.Files, m), withMaskedKeys(j.Builds, m)
	for _, name := range slices.Sorted(maps.Keys(j.Builds)) {
		j.Builds[name] = m.build(j.Builds[name])
	}
	j.Build, j.NATSServer, j.NoPrevious = m.build(j.Build), m.build(j.NATSServer), m.of(j.NoPrevious)
	j.Previous = slices.Clone(j.Previous)
	for i, b := range j.Previous {
		j.Previous[i] = m.build(b)
	}
	return j, m
}

// Unmask gives [Evidence] the paths and texts of the job, for which the harness had placeholders.
func (j Job) Unmask(ev *reports.Evidence) {
	ev.Harness, ev.Env, ev.Plan.Run = j.Harness, j.Env, j.RunID
	if j.Plan.Run != "" {
		ev.Plan = j.Plan
	}
	if ev.Build.Digest == j.Build.Digest {
		ev.Build.Commit = j.Build.Commit
	}
	_, m := j.masked()
	var pairs []string
	for text, placeholder := range m {
		pairs = append(pairs, placeholder, text)
	}
	restore := strings.NewReplacer(pairs...).Replace
	ev.Command, ev.Doc, ev.NotRun = restore(ev.Command), restore(ev.Doc), restore(ev.NotRun)
	for _, sentences := range [][]string{ev.NotExamined, ev.Errors} {
		for i := range sentences {
			sentences[i] = restore(sentences[i])
		}
	}
}
