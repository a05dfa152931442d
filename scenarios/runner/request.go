package runner

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file records how a run was started, so that an interrupted run can be resumed with --resume. A run executes a
// list of scenarios, and each of them leaves a bundle (a directory of evidence) in the output folder. A session is one
// invocation of chaos, so a resumed run has several sessions.

// A request holds a run's options and the digests of its inputs. It is stored in [outdir.Run.Request], so that
// --resume can restore the options and detect changed inputs.
type request struct {
	Scenarios   string              `json:"scenarios,omitempty"`
	File        string              `json:"file,omitempty"`     // set if a file runs instead of Scenarios
	SUT         string              `json:"sut"`                // the build under test
	Previous    string              `json:"previous,omitempty"` // the build that upgrades start from
	Backend     string              `json:"backend"`
	Sync        string              `json:"sync,omitempty"`
	FileSystem  cluster.FileSystem  `json:"file_system,omitempty"`
	Full        bool                `json:"full,omitempty"`
	Race        bool                `json:"race,omitempty"`
	Random      engine.RandomFaults `json:"random"`
	Regressions string              `json:"regressions,omitempty"`
	Procs       int                 `json:"procs"`          // clusters in parallel
	NATS        string              `json:"nats,omitempty"` // the embedded nats-server version, for make's NATS=

	Harness string            `json:"harness"`          // digest of the chaos program
	Build   string            `json:"build"`            // digest of the binary under test
	Inputs  map[string]string `json:"inputs,omitempty"` // digests of the user's files, by path
}

func (s *session) request() request {
	o := s.opts
	r := request{Scenarios: o.Scenarios, SUT: o.SUT, Previous: absIfExists(o.Previous), Backend: s.usedBackend(),
		Sync: o.Sync, FileSystem: o.FileSystem, Full: o.Full, Race: o.Race, Random: o.Random,
		Regressions: absIfExists(o.Regressions), Procs: o.Procs,
		Harness: s.cfg.Harness.Digest, Build: s.cfg.Build.Digest}
	// Record the nats-server release only if the build under test is named by its kind alone, such as "membershipd",
	// which does not identify the release.
	if o.SUT == string(s.kind) {
		r.NATS = s.cfg.Build.ServerForMake()
	}
	if o.file.path != "" {
		r.File = absIfExists(o.file.path)
		r.SUT = o.file.server
	}
	// SUT may be a name or a path. A path must still work if the run is resumed from another directory.
	if strings.ContainsRune(r.SUT, filepath.Separator) {
		r.SUT = absIfExists(r.SUT)
	}
	r.Inputs = digestsOf(append([]string{r.File, r.Previous}, s.regressionFiles...))
	return r
}

// digestsOf returns the digests of the paths that are files, by absolute path.
func digestsOf(paths []string) map[string]string {
	digests := map[string]string{}
	for _, path := range paths {
		if program.IsFile(path) {
			digests[absIfExists(path)], _ = program.Digest(path) // the run reports a file that it cannot read
		}
	}
	return digests
}

// absIfExists returns the absolute form of path if the path exists. It returns anything else unchanged.
func absIfExists(path string) string {
	if abs, err := filepath.Abs(path); err == nil && exists(path) {
		return abs
	}
	return path
}

// recordRunStart records the run in the output folder, and moves away earlier bundles that the run would overwrite (see
// [outdir.Run]). For a resumed run it reopens the existing record instead.
func (s *session) recordRunStart() error {
	if err := s.checkOut(); err != nil { // validate the output folder again: the builds can take minutes
		return err
	}
	if s.opts.resumed != nil {
		return s.reopen()
	}
	return s.begin(s.record(), outdir.Run.Begin)
}

// record returns the record of the session's run, without its request.
func (s *session) record() outdir.Run {
	run := outdir.Run{Info: s.info(), Plan: s.cfg.Plan}
	for _, sc := range s.list {
		run.Scenarios = append(run.Scenarios, sc.Name)
	}
	// Collect the families (groups of related scenarios) of all shards, not only of this session's s.list.
	// Shards are parts of one plan that run separately.
	for _, sc := range slices.Concat(scenarios.All(), s.list) {
		if slices.Contains(run.Plan.Scenarios, sc.Name) && !slices.Contains(run.Families, sc.Family) {
			run.Families = append(run.Families, sc.Family)
		}
	}
	return run
}

// begin adds the request to run, and stores run in the output folder by calling store.
func (s *session) begin(run outdir.Run, store func(run outdir.Run, out string) (notes []string, _ error)) (err error) {
	// An experiment that has no file cannot be loaded again, so such a run is not resumable and stores no request.
	if onlyInMemory := s.experiment.Scenario.Name != "" && s.opts.file.path == ""; !onlyInMemory {
		if run.Request, err = json.Marshal(s.request()); err != nil {
			return err
		}
		run.Resume = s.request().resumeCommand(s.opts.Out, run.Info.ID)
	}
	notes, err := store(run, s.opts.Out)
	for _, note := range notes {
		s.note("%s", note)
	}
	return err
}

// info describes the run so far. For a resumed run, the duration adds up all sessions except those that were killed,
// whose duration is unknown.
func (s *session) info() reports.RunInfo {
	info := reports.RunInfo{ID: s.cfg.Plan.Run, Seed: s.cfg.Seed, Started: s.began.UTC(), Backend: s.cfg.Backend,
		// Missing lists the capabilities that the backend lacks.
		Missing: s.missing(), Command: s.command(), Shard: s.shard.String()}
	if r := s.opts.resumed; r != nil {
		info.Started = r.run.Info.Started
		info.Seconds = r.run.Info.Seconds
	}
	info.Seconds += time.Since(s.began).Seconds()
	return info
}
