package explore

import (
	"cmp"
	"encoding/json"
	"errors"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/export"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/sut/cluster"
)

// This file exports a finding, which is a saved failing run, for the nats-server maintainers ('chaos export'). A
// finding that was reduced to a script, a fixed list of requests and faults, can also become a Go test.

// Defect returns the finding as a bug report for the nats-server maintainers. Local paths of the build and the
// experiment are reduced to their base names. For membershipd it returns [export.ErrNotServer].
func (f Finding) Defect() (export.Defect, error) {
	// Server is the version that the build reported, if recorded, and Build is the user's name for the build. Only
	// membershipd has mutants (seeded bugs) and a control API.
	if f.Mutant != "" || cluster.Kind(cmp.Or(f.Server, f.Build)).Server().HasControlAPI() {
		return export.Defect{}, export.ErrNotServer
	}
	d := export.Defect{Observed: f.Detail, Errors: f.Errors, Steps: f.Lines(), Configuration: f.configuration(),
		Expected: cmp.Or(f.Promise, "The claim "+f.Claim+" holds."), Known: DescribeBug(f.Known), Script: f.IsScript()}
	if filepath.IsAbs(f.Build) {
		f.Build = "./" + filepath.Base(f.Build)
	}
	if f.Experiment != "" {
		f.Experiment = filepath.Base(f.Experiment)
	}
	d.Versions = []string{f.Build, "nats.go " + clientVersion()}
	if f.Server != "" {
		d.Versions[0] += ", which states that it is " + f.Server
	}
	file, err := f.encode()
	d.Finding = string(file)
	return d, err
}

// Test returns the finding as a test for the nats-server maintainers. The finding must be a script.
func (f Finding) Test() (t export.ScriptTest, err error) {
	if f.script == nil {
		return t, errors.New("only a script can become a test")
	}
	if t.Defect, err = f.Defect(); err != nil {
		return t, err
	}
	_, t.Release, _ = strings.Cut(cmp.Or(f.Server, f.Build), "@") // as in "nats-server@VERSION"
	// Consumers makes the test require that the consumers' replicas agree. Stalls says that the expected failure is a
	// cluster that does not converge, or a node that exits.
	t.Consumers = f.Code == "consumer-diverged"
	t.Stalls = t.Consumers || f.Code == check.CodeNotConverged || f.Claim == engine.ExitsClaim
	t.Plan, err = f.Plan()
	return t, err
}

// configuration returns the lines of the report that describe how the cluster was set up.
func (f Finding) configuration() []string {
	if f.Experiment != "" {
		return []string{"as in " + filepath.Base(f.Experiment) + ", which is not part of this report"}
	}
	lines := []string{strings.Join(f.Circumstances(), ", ")}
	// A variant is a set of changes to the server's configuration. One that sets sync_interval is listed below.
	if !variant.HasGroup(f.Variant, variant.PeriodicSync) {
		lines = append(lines, "sync_interval: "+cmp.Or(f.Sync, "always"))
	}
	if f.FileSystem == cluster.POSIX {
		lines = append(lines, "a file system on which a name lasts only after an fsync of its directory")
	}
	if settings, err := json.Marshal(variant.SettingsOf(f.Variant)); err == nil && len(f.Settings) > 0 {
		lines = append(lines, "settings: "+string(settings))
	}
	return lines
}

// clientVersion returns the nats.go version that this program was built with, which is what a replay uses.
func clientVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, dep := range info.Deps {
			if dep.Path == "github.com/nats-io/nats.go" {
				return dep.Version
			}
		}
	}
	return "(unknown version)"
}
