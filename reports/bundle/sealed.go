package bundle

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/internal/judge"
	"github.com/unibus/unibus/reports/render"
)

// Sealed is a bundle whose evidence is complete.
type Sealed struct {
	Evidence reports.Evidence
	History  *history.History // empty where the scenario did not run, or its record is damaged

	dir      string
	manifest Manifest
}

// Open reads a sealed bundle. Evidence or history that differ from the manifest are an error.
func Open(dir string) (*Sealed, error) {
	m, err := ReadManifest(dir)
	if err != nil {
		return nil, fmt.Errorf("open bundle: %w", err)
	}
	return OpenWith(dir, m)
}

// OpenWith is Open with a manifest that was read before.
func OpenWith(dir string, m Manifest) (*Sealed, error) {
	s := &Sealed{dir: dir, manifest: m, History: &history.History{}}
	if err := s.read(); err != nil {
		return nil, fmt.Errorf("open bundle: %w", err)
	}
	return s, nil
}

// Dir is the bundle's folder.
func (s *Sealed) Dir() string { return s.dir }

// EvidenceDigest is the value of [reports.Proof.EvidenceDigest] for this bundle.
func (s *Sealed) EvidenceDigest() string { return s.manifest.EvidenceDigest() }

func (s *Sealed) read() error {
	ev, sum, err := readEvidence(s.dir)
	if err != nil {
		return err
	}
	if s.manifest[EvidenceFile] != sum {
		return fmt.Errorf("%w: %s has changed since it was sealed", reports.ErrTampered, EvidenceFile)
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
		return fmt.Errorf("%w: %s has changed since it was sealed", reports.ErrTampered, HistoryFile)
	}
	s.History = h
	return nil
}

// Finish judges the evidence and writes proof.json, report.html, junit.xml and the final manifest.
// The digests of the evidence stay as they were sealed, so verification detects a file that changed
// meanwhile.
func (s *Sealed) Finish() (reports.Proof, error) {
	p, err := s.Judge()
	if err == nil {
		err = s.write(p)
	}
	if err != nil {
		return p, fmt.Errorf("finish bundle: %w", err)
	}
	return p, nil
}

func (s *Sealed) write(p reports.Proof) error {
	proof, err1 := disk.EncodeJSON(proofFileOf(p))
	html, err2 := s.Report(p)
	junit, err3 := render.JUnitXML(p)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	m := s.manifest.evidence()
	for name, content := range map[string][]byte{ProofFile: proof, ReportFile: html, JUnitFile: junit} {
		if err := disk.WriteFile(filepath.Join(s.dir, name), content); err != nil {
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

// Judge runs the checkers and their self-tests. The result follows from the evidence alone: the
// same bundle gives the same proof, byte for byte.
func (s *Sealed) Judge() (reports.Proof, error) {
	p, err := judge.Run(s.Evidence, s.History)
	if err != nil {
		return reports.Proof{}, fmt.Errorf("check bundle: %w", err)
	}
	p.EvidenceDigest = s.EvidenceDigest()
	// What a reader decodes later must equal what is compared and drawn now.
	b, err := json.Marshal(p)
	if err == nil {
		p, err = decodeProof(b)
	}
	if err != nil {
		return reports.Proof{}, fmt.Errorf("check bundle: %w", err)
	}
	return p, nil
}

// JudgeBy is Judge with other claims than those in the evidence.
func (s *Sealed) JudgeBy(claims []reports.Claim) (reports.Proof, error) {
	other := *s
	other.Evidence.Claims = claims
	return other.Judge()
}
