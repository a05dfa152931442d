package bundle

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/render"
)

// Report renders report.html for a proof of this bundle.
func (s *Sealed) Report(p reports.Proof) ([]byte, error) {
	logs := render.Logs{Bundle: s.dir}
	for _, name := range slices.Sorted(maps.Keys(s.manifest)) {
		if strings.HasPrefix(name, logDir+"/") {
			logs.Files = append(logs.Files, name)
		}
	}
	return render.ReportHTML(p, s.History, logs)
}

// ReplaceReport renders report.html again, and returns its path. If the new report would invalidate the bundle's
// signature, it is written beside the bundle instead, as DIR.report.html.
func (s *Sealed) ReplaceReport(p reports.Proof) (string, error) {
	html, err := s.Report(p)
	if err != nil {
		return "", err
	}
	_, err = ReadAttestation(s.dir)
	if errors.Is(err, ErrUnsigned) || fmt.Sprintf("%x", sha256.Sum256(html)) == s.manifest[ReportFile] {
		return filepath.Join(s.dir, ReportFile), replaceReport(s.dir, s.manifest.Without(ReportFile), html)
	}
	dir, err := filepath.Abs(s.dir)
	if err != nil {
		return "", err
	}
	beside := dir + "." + ReportFile
	return beside, disk.WriteFile(beside, html)
}

// replaceReport writes the report, and a manifest of it and the rest.
func replaceReport(dir string, rest Manifest, html []byte) (err error) {
	at := filepath.Join(dir, ReportFile)
	// WriteFile would replace a link, but the manifest can only hold plain files.
	if st, err := os.Lstat(at); err == nil && !st.Mode().IsRegular() {
		return fmt.Errorf("%w: %s is not a plain file", reports.ErrTampered, ReportFile)
	}
	if err := disk.WriteFile(at, html); err != nil {
		return err
	}
	if rest[ReportFile], err = hashFile(dir, ReportFile); err != nil {
		return err
	}
	return rest.write(dir)
}
