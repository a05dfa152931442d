package bundle

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/disk"
)

// Bounds for bundles that may come from anyone.
const (
	maxFiles = 20_000
	maxBytes = 8 << 30 // of all files that CheckFiles hashes; real bundles have 1 to 100 MB
)

// judgementFiles are written after the evidence is sealed. Everything else in a bundle is evidence.
var judgementFiles = []string{ProofFile, ReportFile, JUnitFile}

// AttestationFile is the signature of a signed bundle. It signs the manifest, so the manifest does
// not list it.
const AttestationFile = "attestation.sigstore.json"

// A Manifest maps paths to their sha256 in hex. `sha256sum -c MANIFEST` reads the file too.
type Manifest map[string]string

// text is the content of the manifest's file, sorted by path.
func (m Manifest) text() []byte {
	var b bytes.Buffer
	for _, p := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s  %s\n", m[p], p)
	}
	return b.Bytes()
}

func (m Manifest) write(dir string) error {
	return disk.WriteFile(filepath.Join(dir, ManifestFile), m.text())
}

// evidence is the manifest as it was sealed, before judgement.
func (m Manifest) evidence() Manifest { return m.Without(judgementFiles...) }

// EvidenceDigest is the digest of the manifest as it was sealed. See [reports.Proof.EvidenceDigest].
func (m Manifest) EvidenceDigest() string { return m.evidence().Digest() }

// Without returns a copy of the manifest that lacks the given paths.
func (m Manifest) Without(paths ...string) Manifest {
	rest := maps.Clone(m)
	for _, p := range paths {
		delete(rest, p)
	}
	return rest
}

// Digest is the "sha256:<hex>" of the manifest's file.
func (m Manifest) Digest() string {
	s := sha256.Sum256(m.text())
	return "sha256:" + hex.EncodeToString(s[:])
}

// ManifestDigest is the "sha256:<hex>" of a finished bundle's manifest, which names every file's
// digest. It parses nothing.
func ManifestDigest(dir string) (string, error) {
	sum, err := hashFile(dir, ManifestFile)
	if err != nil {
		return "", fmt.Errorf("%w: hash the manifest: %w", reports.ErrIncomplete, err)
	}
	return "sha256:" + sum, nil
}

// ErrUnsigned is wrapped by ReadAttestation for a bundle without a signature.
var ErrUnsigned = errors.New("the bundle is not signed")

// ReadAttestation reads a bundle's signature file. Package attest checks it.
func ReadAttestation(dir string) ([]byte, error) {
	b, err := disk.ReadSmall(dir, AttestationFile)
	if errors.Is(err, reports.ErrIncomplete) {
		return nil, fmt.Errorf("%w: %s is missing", ErrUnsigned, AttestationFile)
	}
	return b, err
}

// WriteAttestation stores a bundle's signature, and replaces an earlier one.
func WriteAttestation(dir string, file []byte) error {
	if err := disk.WriteFile(filepath.Join(dir, AttestationFile), file); err != nil {
		return fmt.Errorf("write %s: %w", AttestationFile, err)
	}
	return nil
}

// ReadManifest reads the manifest of the bundle in dir, without comparing it with the files.
func ReadManifest(dir string) (Manifest, error) {
	b, err := disk.ReadSmall(dir, ManifestFile)
	if err != nil {
		return nil, err
	}
	return parseManifest(b)
}

// parseManifest accepts exactly what text writes: sorted paths, each once, none that leaves the
// bundle.
func parseManifest(b []byte) (Manifest, error) {
	m := Manifest{}
	sc := bufio.NewScanner(bytes.NewReader(b))
	for n := 1; sc.Scan(); n++ {
		sum, p, ok := strings.Cut(sc.Text(), "  ")
		raw, err := hex.DecodeString(sum)
		if !ok || err != nil || len(raw) != sha256.Size || strings.ToLower(sum) != sum {
			return nil, fmt.Errorf("%w: %s: line %d is no digest with a path", reports.ErrTampered, ManifestFile, n)
		}
		if err := plainPath(p); err != nil {
			return nil, fmt.Errorf("%w: %s: line %d: %w", reports.ErrTampered, ManifestFile, n, err)
		}
		if _, twice := m[p]; twice {
			return nil, fmt.Errorf("%w: %s names %s twice", reports.ErrTampered, ManifestFile, p)
		}
		m[p] = sum
		if len(m) > maxFiles {
			return nil, fmt.Errorf("%w: %s names more than %d files", reports.ErrTampered, ManifestFile, maxFiles)
		}
	}
	if err := sc.Err(); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", reports.ErrTampered, ManifestFile, err)
	}
	if !bytes.Equal(m.text(), b) {
		return nil, fmt.Errorf("%w: %s is not in its canonical form", reports.ErrTampered, ManifestFile)
	}
	return m, nil
}

// plainPath rejects paths that leave the bundle, and those that sha256sum would escape.
func plainPath(p string) error {
	switch {
	case p == "" || path.Clean(p) != p || path.IsAbs(p) || !filepath.IsLocal(filepath.FromSlash(p)):
		return fmt.Errorf("path %q leaves the bundle", p)
	case strings.ContainsAny(p, "\\\n\r\x00"):
		return fmt.Errorf("path %q has a character that a manifest cannot hold", p)
	case p == ManifestFile || p == AttestationFile:
		return fmt.Errorf("the manifest cannot name %s", p)
	}
	return nil
}

// listTree lists the files below dir, with their size altogether. Links, sockets and devices are
// errors.
func listTree(dir string) (files []string, size int64, err error) {
	err = filepath.WalkDir(dir, func(full string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, full)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		switch {
		case d.IsDir() || (rel == ManifestFile || rel == AttestationFile) && d.Type().IsRegular():
			return nil
		case !d.Type().IsRegular():
			return fmt.Errorf("%w: %s is not a plain file (%s)", reports.ErrTampered, rel, d.Type())
		}
		if files = append(files, rel); len(files) > maxFiles {
			return fmt.Errorf("%w: more than %d files", reports.ErrTampered, maxFiles)
		}
		st, err := d.Info()
		if err == nil {
			size += st.Size()
		}
		return err
	})
	return files, size, err
}

// hashTree makes the manifest of everything below dir.
func hashTree(dir string) (Manifest, error) {
	files, _, err := listTree(dir)
	if err != nil {
		return nil, fmt.Errorf("list bundle: %w", err)
	}
	m := Manifest{}
	for _, p := range files {
		if err := plainPath(p); err != nil {
			return nil, fmt.Errorf("list bundle: %w", err)
		}
		if m[p], err = hashFile(dir, p); err != nil {
			return nil, fmt.Errorf("hash bundle: %w", err)
		}
	}
	return m, nil
}

func hashFile(dir, name string) (sum string, err error) {
	f, err := disk.OpenIn(dir, name)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	s := sha256.New()
	if _, err := io.Copy(s, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(s.Sum(nil)), nil
}

// CheckFinished returns an error unless the manifest lists the files that every finished bundle has.
func (m Manifest) CheckFinished() error {
	var errs []error
	for _, p := range append([]string{EvidenceFile}, judgementFiles...) {
		if _, ok := m[p]; !ok {
			errs = append(errs, fmt.Errorf("%w: the manifest has no %s", reports.ErrIncomplete, p))
		}
	}
	return errors.Join(errs...)
}

// CheckFiles reports every file in dir that is missing, extra or changed. Extra files named in except
// are fine.
func (m Manifest) CheckFiles(dir string, except ...string) error {
	files, size, err := listTree(dir)
	if err != nil {
		return err
	}
	if size > maxBytes {
		return fmt.Errorf("%w: its files have %d bytes, at most %d are read", reports.ErrTooLarge, size, int64(maxBytes))
	}
	var errs []error
	exists := map[string]bool{}
	for _, p := range files {
		exists[p] = true
		if _, ok := m[p]; !ok && !slices.Contains(except, p) {
			errs = append(errs, fmt.Errorf("%w: %s is not in the manifest", reports.ErrTampered, p))
		}
	}
	for _, p := range slices.Sorted(maps.Keys(m)) {
		if !exists[p] {
			errs = append(errs, fmt.Errorf("%w: %s is missing", reports.ErrIncomplete, p))
			continue
		}
		sum, err := hashFile(dir, p)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("%w: %s: %w", reports.ErrTampered, p, err))
		case sum != m[p]:
			errs = append(errs, fmt.Errorf("%w: %s has another digest than in the manifest", reports.ErrTampered, p))
		}
	}
	return errors.Join(errs...)
}
