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

// A simulated run must be reproducible from its seed on any host. But computation consumes virtual time, so any
// difference in the input, even the length of a path, would change the run. Host-specific strings in a job are
// therefore replaced by fixed-length placeholders before the job enters the simulation, and are restored in the
// evidence afterwards.
//
// A Job describes the scenario and the builds for the harness that runs inside the simulation. The evidence is that
// harness's description of the finished run. For example, the source folder /home/ann/unibus becomes /host/000000.

// masks maps each host-specific string to its placeholder.
type masks map[string]string

// placeholder returns the placeholder for text, and assigns one on first use. Placeholders are valid paths. The
// empty string stays empty.
func (m masks) placeholder(text string) string {
	if text != "" && m[text] == "" {
		m[text] = fmt.Sprintf("/host/%06d", len(m))
	}
	return m[text]
}

// maskBuild returns b without its commit and its host-specific source path.
func (m masks) maskBuild(b cluster.Build) cluster.Build {
	b.Commit = "" // cleared, not masked: a source tree without git metadata must give the same run
	if filepath.IsAbs(b.Source) {
		b.Source = m.placeholder(b.Source)
	}
	return b
}

// withMaskedKeys returns a copy of values in which each key that already has a placeholder is replaced by it.
func withMaskedKeys[V any](values map[string]V, m masks) map[string]V {
	masked := map[string]V{}
	for key, value := range values {
		masked[cmp.Or(m[key], key)] = value
	}
	return masked
}

// masked returns the job as the simulated harness receives it, without anything that is specific to the host, the
// folder or the invocation. It is deterministic, so Unmask can call it again to get the same placeholders.
func (j Job) masked() (Job, masks) {
	m := masks{}
	j.RunID = "simulated"
	j.Plan = reports.Plan{}
	// Claims only need to know whether the cluster ran alone.
	j.Env = reports.Environment{Backend: j.Env.Backend, Clusters: min(j.Env.Clusters, 2)} // 2 stands for "several"
	if content, err := plan.MaskHostStrings(j.Experiment, m.placeholder); err == nil {    // not every job has a plan
		j.Experiment = content
	}
	j.Files, j.Builds = withMaskedKeys(j.Files, m), withMaskedKeys(j.Builds, m)
	for _, name := range slices.Sorted(maps.Keys(j.Builds)) {
		j.Builds[name] = m.maskBuild(j.Builds[name])
	}
	j.Build = m.maskBuild(j.Build)
	j.NATSServer = m.maskBuild(j.NATSServer)
	// NoPrevious is the text of a build error, which may contain paths.
	j.NoPrevious = m.placeholder(j.NoPrevious)
	j.Previous = slices.Clone(j.Previous)
	for i, b := range j.Previous {
		j.Previous[i] = m.maskBuild(b)
	}
	return j, m
}

// Unmask restores, in the evidence of a simulated run, the job's values that the harness saw only as placeholders
// or not at all.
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
