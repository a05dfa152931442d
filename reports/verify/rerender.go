package verify

import (
	"errors"
	"fmt"

	"github.com/unibus/unibus/reports/bundle"
)

// Rerender draws report.html of a finished bundle again and returns its path. Everything else in
// the bundle must verify. No verdict changes. Where another report would void the bundle's
// signature, it is written beside the bundle, as DIR.report.html.
func Rerender(dir string) (string, error) {
	at, err := rerender(dir)
	if err != nil {
		return "", fmt.Errorf("render report: %w", err)
	}
	return at, nil
}

func rerender(dir string) (string, error) {
	m, err := bundle.ReadManifest(dir)
	if err != nil {
		return "", err
	}
	if err := errors.Join(m.CheckFinished(), m.Without(bundle.ReportFile).CheckFiles(dir,
		bundle.ReportFile)); err != nil {
		return "", err
	}
	v, err := rejudge(dir, m)
	if err != nil {
		return "", err
	}
	return v.sealed.ReplaceReport(v.proof)
}
