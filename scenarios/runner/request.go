package runner

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// A request holds a run's options and the digests of its inputs. It is stored in [reports.Run.Request], so that
// --resume can restore the options and detect changed inputs.
type request struct {
	Scenarios   string              `json:"scenarios,omitempty"`
	File        string              `json:"file,omitempty"` // set if a file runs instead of Scenarios
	SUT         string              `json:"sut"`
	Previous    string              `json:"previous,omitempty"`
	Backend     string              `json:"backend"`
	Sync        string              `json:"sync,omitempty"`
	FileSystem  cluster.FileSystem  `json:"file_system,omitempty"`
	Full        bool                `json:"full,omitempty"`
	Race        bool                `json:"race,omitempty"`
	Random      engine.RandomFaults `json:"random"`
	Regressions string              `json:"regressions,omitempty"`
	Procs       int                 `json:"procs"`
	NATS        string              `json:"nats,omitempty"` // nats-server version, if chosen with make's NATS=

	Harness string            `json:"harness"`          // digest of the chaos program
	Build   string            `json:"build"`            // digest of the binary under test
	Inputs  map[string]string `json:"inputs,omitempty"` // digests of the user's files, by path
}

func (s *session) request() request {
	o := s.opts
	r := request{Scenarios: o.Scenarios, SUT: o.SUT, Previous: absolute(o.Previous), Backend: s.usedBackend(),
		Sync: o.Sync, FileSystem: o.FileSystem, Full: o.Full, Race: o.Race, Random: o.Random,
		Regressions: absolute(o.Regressions), Procs: o.Procs,
		Harness: s.cfg.Harness.Digest, Build: s.cfg.Build.Digest, Inputs: map[string]string{}}
	if s.cfg.Build.Selected && o.SUT == string(s.kind) {
		r.NATS = s.cfg.Build.Embeds
	}
	if o.file.path != "" {
		r.File, r.SUT = absolute(o.file.path), o.file.server
	}
	if strings.ContainsRune(r.SUT, filepath.Separator) {
		r.SUT = absolute(r.SUT)
	}
	for _, path := range append([]string{r.File, r.Previous}, s.regressionFiles...) {
		if program.IsFile(path) {
			r.Inputs[absolute(path)], _ = program.Digest(path) // the run has already read this file
		}
	}
	return r
}

// absolute returns the absolute form of path if the path exists. It returns anything else unchanged.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && exists(path) {
		return abs
	}
	return path
}

// begin records the run in the output folder, and moves away earlier bundles that the run would overwrite (see
// [reports.Run]). For a resumed run it reopens the existing record instead.
func (s *session) begin() (err error) {
	if err := s.checkOut(); err != nil { // check again, because the builds can take minutes
		return err
	}
	if s.opts.resumed != nil {
		return s.reopen()
	}
	run := reports.Run{Info: s.info(), Plan: s.cfg.Plan}
	for _, sc := range s.list {
		run.Scenarios = append(run.Scenarios, sc.Name)
	}
	for _, sc := range slices.Concat(scenarios.All(), s.list) {
		if slices.Contains(run.Plan.Scenarios, sc.Name) && !slices.Contains(run.Families, sc.Family) {
			run.Families = append(run.Families, sc.Family)
		}
	}
	if onlyInMemory := s.experiment.Scenario.Name != "" && s.opts.file.path == ""; !onlyInMemory {
		if run.Request, err = json.Marshal(s.request()); err != nil {
			return err
		}
		run.Resume = s.request().resumeCommand(s.opts.Out, run.Info.ID)
	}
	notes, err := run.Begin(s.opts.Out)
	for _, note := range notes {
		s.note("%s", note)
	}
	return err
}

// info describes the run so far. For a resumed run, the duration adds up all sessions except those that were killed,
// whose duration is unknown.
func (s *session) info() reports.RunInfo {
	info := reports.RunInfo{ID: s.cfg.Plan.Run, Seed: s.cfg.Seed, Started: s.began.UTC(), Backend: s.cfg.Backend,
		Missing: s.missing(), Command: s.command(), Shard: s.shard.String()}
	if r := s.opts.resumed; r != nil {
		info.Started, info.Seconds = r.run.Info.Started, r.run.Info.Seconds
	}
	info.Seconds += time.Since(s.began).Seconds()
	return info
}
