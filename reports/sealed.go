package reports

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports/history"
)

// Sealed is a bundle whose evidence is complete.
type Sealed struct {
	Evidence Evidence
	History  *history.History // empty where the scenario did not run, or its record is damaged

	dir      string
	manifest manifest
}

// Open reads a sealed bundle. Evidence or history that differ from the manifest are an error.
func Open(dir string) (*Sealed, error) {
	m, err := readManifest(dir)
	if err != nil {
		return nil, fmt.Errorf("open bundle: %w", err)
	}
	return openWith(dir, m)
}

// openWith is Open with a manifest that was read before.
func openWith(dir string, m manifest) (*Sealed, error) {
	s := &Sealed{dir: dir, manifest: m, History: &history.History{}}
	if err := s.read(); err != nil {
		return nil, fmt.Errorf("open bundle: %w", err)
	}
	return s, nil
}

func (s *Sealed) read() error {
	ev, sum, err := readEvidence(s.dir)
	if err != nil {
		return err
	}
	if s.manifest[EvidenceFile] != sum {
		return fmt.Errorf("%w: %s has changed since it was sealed", ErrTampered, EvidenceFile)
	}
	s.Evidence = ev
	want, recorded := s.manifest[HistoryFile]
	if !recorded && ev.NotRun != "" {
		return nil
	}
	h, sum, err := readHistory(s.dir, maxHistoryBytes)
	if err != nil {
		// The harness may have sealed a damaged record. It then says so in Errors, and nothing can
		// pass.
		if same, herr := hashFile(s.dir, HistoryFile); herr == nil && same == want && len(ev.Errors) > 0 {
			return nil
		}
		return err
	}
	if sum != want {
		return fmt.Errorf("%w: %s has changed since it was sealed", ErrTampered, HistoryFile)
	}
	s.History = h
	return nil
}

// Finish judges the evidence and writes proof.json, report.html, junit.xml and the final manifest.
// The digests of the evidence stay as they were sealed, so Verify detects a file that changed
// meanwhile.
func (s *Sealed) Finish() (Proof, error) {
	p, err := s.Judge()
	if err == nil {
		err = s.write(p)
	}
	if err != nil {
		return p, fmt.Errorf("finish bundle: %w", err)
	}
	return p, nil
}

func (s *Sealed) write(p Proof) error {
	proof, err1 := encodeJSON(p.file())
	html, err2 := reportHTML(p, s)
	junit, err3 := junitXML(p)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	m := s.manifest.evidence()
	for name, content := range map[string][]byte{ProofFile: proof, ReportFile: html, JUnitFile: junit} {
		if err := writeFile(filepath.Join(s.dir, name), content); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
		var err error
		if m[name], err = hashFile(s.dir, name); err != nil {
			return fmt.Errorf("hash %s: %w", name, err)
		}
	}
	s.manifest = m
	return m.write(s.dir)
}

// Rerender draws report.html of a finished bundle again and returns its path. Everything else in
// the bundle must verify. No verdict changes. Where another report would void the bundle's
// signature, it is written beside the bundle, as DIR.report.html.
func Rerender(dir string) (string, error) {
	at, err := rerender(dir)
	if err != nil {
		return "", fmt.Errorf("draw report: %w", err)
	}
	return at, nil
}

func rerender(dir string) (string, error) {
	m, err := readManifest(dir)
	if err != nil {
		return "", err
	}
	rest := m.without(ReportFile)
	if err := errors.Join(required(m), compareFiles(dir, rest, ReportFile)); err != nil {
		return "", err
	}
	v, err := rejudge(dir, m)
	if err != nil {
		return "", err
	}
	html, err := reportHTML(v.proof, v.sealed)
	if err != nil {
		return "", err
	}
	_, err = ReadAttestation(dir)
	if errors.Is(err, ErrUnsigned) || fmt.Sprintf("%x", sha256.Sum256(html)) == m[ReportFile] {
		return filepath.Join(dir, ReportFile), replaceReport(dir, rest, html)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	beside := dir + "." + ReportFile
	return beside, writeFile(beside, html)
}

// replaceReport writes the report, and a manifest of it and the rest.
func replaceReport(dir string, rest manifest, html []byte) (err error) {
	at := filepath.Join(dir, ReportFile)
	// writeFile would replace a link, but the manifest can only hold plain files.
	if st, err := os.Lstat(at); err == nil && !st.Mode().IsRegular() {
		return fmt.Errorf("%w: %s is not a plain file", ErrTampered, ReportFile)
	}
	if err := writeFile(at, html); err != nil {
		return err
	}
	if rest[ReportFile], err = hashFile(dir, ReportFile); err != nil {
		return err
	}
	return rest.write(dir)
}
