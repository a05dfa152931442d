package runner

import (
	"context"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster/program"
)

// buildApps builds the Go applications of the experiment for the backend, and puts them into its plan.
func (s *session) buildApps(ctx context.Context, opts program.Options) (err error) {
	x := &s.experiment
	if x.plan == nil || x.plan.App == nil {
		return nil
	}
	p := *x.plan
	if p.App, x.machines, err = p.App.Build(ctx, opts); err != nil {
		return err
	}
	if s.list[0] = p.Scenario(); s.backend().Simulated {
		s.note("%s", app.OwnEnvironment)
		x.File, x.Files, err = p.Packed()
	}
	return err
}
