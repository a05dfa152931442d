package render_test

import (
	"os"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/verify"
)

// TestDrawSample keeps what it draws where SAMPLE_REPORT names a folder, for people who work on the
// looks.
func TestDrawSample(t *testing.T) {
	dir := os.Getenv("SAMPLE_REPORT")
	if dir == "" {
		dir = t.TempDir() + "/sample"
	}
	sample.SealIn(t, dir, sample.History(7), sample.Evidence("node-kill", sample.GoodClaims()...))
	p := sample.Finish(t, dir)
	if p.Status != reports.StatusPass && os.Getenv("SAMPLE_REPORT") == "" {
		t.Errorf("status %s: %s", p.Status, p.Why)
	}
	t.Log("\n" + render.Table([]reports.Proof{p}, render.Claims))
	if rep, err := verify.Bundle(dir); err != nil {
		t.Errorf("%v %v", err, rep.Problems)
	}
}
