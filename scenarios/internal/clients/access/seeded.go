package access

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
)

// Seeded disables an administrator of the seed file. Every start of a node reads that file again, and
// must not undo this. Set it up before other workloads add users: a node then refuses the file.
type Seeded struct {
	Admin string // not the only one in the file
	workload.Group
}

var _ workload.Workload = (*Seeded)(nil)

// Name implements Workload.
func (w *Seeded) Name() string { return "administrator of the seed file" }

// Setup implements Workload. It waits until the file is imported.
func (w *Seeded) Setup(ctx context.Context, e *workload.Env) error {
	return pace.Until(ctx, setupFor, coldRetry, func(ctx context.Context) error {
		return e.Control(ctx, "users.disable", map[string]string{"name": w.Admin}, &struct{}{})
	})
}

// Drain implements Workload. It fails unless the administrator is still disabled.
func (w *Seeded) Drain(ctx context.Context, e *workload.Env) error {
	var user struct {
		Disabled bool `json:"disabled"`
	}
	err := e.Control(ctx, "users.show", map[string]string{"name": w.Admin}, &user)
	if err == nil {
		e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: w.Name(),
			Data: map[string]any{"enabled": !user.Disabled}})
	}
	if err == nil && !user.Disabled {
		err = fmt.Errorf("%s was disabled, and is enabled again", w.Admin)
	}
	return err
}
