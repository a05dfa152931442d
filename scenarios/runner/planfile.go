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

// A planFile is a loaded file that can be run: an experiment, a finding saved by exploration, or a JSON plan.
type planFile struct {
	path  string
	plan  plan.Plan
	notes []string // what the plan leaves out or changes

	experiment *experiment.File // nil unless the file is an experiment
	finding    *explore.Finding // nil unless the file is a finding
}

// readPlanFile detects the kind of the file at path and loads it.
func readPlanFile(ctx context.Context, path, server string) (planFile, error) {
	if explore.IsFinding(path) {
		found, p, err := readFinding(path)
		return planFile{path: path, plan: p, notes: p.LeftOut, finding: &found}, err
	}
	if p, isPlan, err := planfile.ReadJSON(path); err != nil || isPlan {
		return planFile{path: path, plan: p, notes: p.LeftOut}, err
	}
	x, err := experiment.Read(path)
	if err != nil {
		return planFile{}, err
	}
	if err := x.AskServers(ctx, server, os.Stderr); err != nil {
		return planFile{}, err
	}
	return planFile{path: path, plan: x.Plan(), notes: x.Notes(), experiment: x}, nil
}

// locate adds the line number of its cause to err, if the file is an experiment.
func (f planFile) locate(err error) error {
	x := f.experiment
	switch {
	case x == nil:
		return err
	case errors.Is(err, app.ErrNotSimulated) && x.App != nil:
		return &experiment.Problems{File: f.path, List: []experiment.Problem{{Line: x.App.Line, Text: err.Error()}}}
	}
	return x.Locate(err)
}
