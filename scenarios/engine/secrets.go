package engine

import (
	"errors"
	"fmt"
	"os"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/redact"
)

// secretHolder is a client that learns secrets during a run.
type secretHolder interface{ Secrets() []redact.Secret }

// hideSecrets ends the record if clients have secrets. It removes a bundle in which it cannot hide them.
func (r *Run) hideSecrets(ev reports.Evidence) (_ reports.Evidence, err error) {
	var secrets []redact.Secret
	for _, s := range r.Steps {
		for _, client := range s.Clients {
			if holder, ok := client.(secretHolder); ok {
				secrets = append(secrets, holder.Secrets()...)
			}
		}
	}
	if len(secrets) == 0 {
		return ev, nil
	}
	if err := r.bundle.Abort(); err != nil {
		ev.Errors = append(ev.Errors, err.Error())
	}
	dir := r.bundle.Dir()
	r.bundle = reports.Recorded(dir)
	r.Rec.Last(func(h *history.History) { ev, err = redact.Bundle(dir, ev, h, secrets) })
	if err != nil {
		return ev, errors.Join(fmt.Errorf("hide secrets, so the bundle is removed: %w", err), os.RemoveAll(dir))
	}
	return ev, nil
}
