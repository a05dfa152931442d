package suite

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
)

// Repeat reruns a scenario, with no other cluster running, if its proof says that the machine stalled. It keeps the
// first bundle under a name ending in [outdir.StalledSuffix]. A rerun is never repeated. The returned proof is nil
// if no rerun was needed.
func Repeat(ctx context.Context, s engine.Scenario, set engine.Settings) (*reports.Proof, error) {
	dir := filepath.Join(set.OutDir, s.Name)
	first, err := bundle.ReadProof(dir)
	if err != nil || !first.Stalled() || first.Evidence.Repeats != "" || ctx.Err() != nil {
		return nil, nil //nolint:nilerr // the report names a missing proof, and an interrupt
	}
	leave, err := EnterAlone(ctx, s.Name, set.Progress)
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := os.Rename(dir, dir+outdir.StalledSuffix); err != nil {
		return nil, fmt.Errorf("keep the stalled bundle: %w", err)
	}
	set.Repeats = first.EvidenceDigest
	set.Env.Clusters = 1
	p, _, err := engine.Execute(ctx, s, set)
	return &p, err
}
