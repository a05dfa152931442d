package engine

import (
	"errors"
	"fmt"
	"os"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/redact"
)

// This file removes secrets from a run's results. Users share the bundle, the directory with the history, logs and
// report, so secrets that a workload saw, such as an application's credentials, must not remain there. Nor may they
// remain in the evidence, the summary from which the report is made.

// A secretHolder is a workload that learns secrets during a run.
type secretHolder interface{ Secrets() []redact.Secret }

// hideSecrets redacts the workloads' secrets from the evidence and from the bundle's files. If there are any
// secrets, it first closes the bundle for recording. If redaction fails, it deletes the bundle so that no secret is
// left on disk.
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
	// Abort closes the history file so that it can be rewritten, and keeps the directory.
	if err := r.bundle.Abort(); err != nil {
		ev.Errors = append(ev.Errors, err.Error())
	}
	dir := r.bundle.Dir()
	r.bundle = bundle.Recorded(dir) // an aborted bundle cannot be sealed, so open the directory anew
	r.Rec.Last(func(h *history.History) { ev, err = redact.Bundle(dir, ev, h, secrets) })
	if err != nil {
		return ev, errors.Join(fmt.Errorf("cannot redact secrets, so the bundle is deleted: %w", err), os.RemoveAll(dir))
	}
	return ev, nil
}
