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

// A planFile is an experiment, a finding of exploration, or a plan as JSON.
type planFile struct {
	path  string
	plan  plan.Plan
	notes []string // what the plan leaves out or changes

	experiment *experiment.File // nil for another kind
	finding    *explore.Finding // nil for another kind
}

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

// locate gives an error the line that caused it, if the file is an experiment.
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
