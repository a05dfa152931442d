package runner

import (
	"context"
	"errors"
	"os"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
)

// This file loads the file that the user asks to run, and reduces it to a plan: the cluster, load and faults of one
// run. An experiment is a YAML file written by the user. A finding is a failed run that 'chaos explore' has saved
// for replay.

// A planFile is a loaded file that can be run: an experiment, a finding saved by exploration, or a JSON plan.
type planFile struct {
	path  string
	plan  plan.Plan
	notes []string // what the plan leaves out or changes

	experiment *experiment.File // nil unless the file is an experiment
	finding    *explore.Finding // nil unless the file is a finding
}

// readPlanFile detects the kind of the file at path and loads it. A non-empty server overrides the server under
// test that an experiment names.
func readPlanFile(ctx context.Context, path, server string) (planFile, error) {
	if explore.IsFinding(path) {
		found, p, err := readFinding(path)
		return planFile{path: path, plan: p, notes: p.LeftOut, finding: &found}, err
	}
	if p, isPlan, err := planfile.ReadJSON(path); err != nil || isPlan {
		return planFile{path: path, plan: p, notes: p.LeftOut}, err
	}
	file, err := experiment.Read(path)
	if err != nil {
		return planFile{}, err
	}
	// Read cannot validate the configuration of another nats-server release or a fork, so let that server do it.
	if err := file.AskServers(ctx, server, os.Stderr); err != nil {
		return planFile{}, err
	}
	return planFile{path: path, plan: file.Plan(), notes: file.Notes(), experiment: file}, nil
}

// addLineNumber adds the line number of its cause to err, if the file is an experiment.
func (f planFile) addLineNumber(err error) error {
	file := f.experiment
	switch {
	case file == nil:
		return err
	// The application cannot run in the simulation, so point at its entry in the file.
	case errors.Is(err, app.ErrNotSimulated) && file.App != nil:
		return &experiment.Problems{File: f.path, List: []experiment.Problem{{Line: file.App.Line, Text: err.Error()}}}
	}
	return file.Locate(err)
}
