package bundle

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports/internal/disk"
)

// Is reports whether dir looks like a bundle, finished or not.
func Is(dir string) bool {
	for _, f := range []string{ManifestFile, ProofFile, EvidenceFile, HistoryFile} {
		if _, err := os.Lstat(filepath.Join(dir, f)); err == nil {
			return true
		}
	}
	return false
}

// List lists the folders directly below out that are bundles, sorted.
func List(out string) ([]string, error) {
	ds, err := os.ReadDir(out)
	if err != nil {
		return nil, fmt.Errorf("list bundles: %w", err)
	}
	var dirs []string
	for _, d := range ds {
		if full := filepath.Join(out, d.Name()); d.IsDir() && Is(full) {
			dirs = append(dirs, full)
		}
	}
	return dirs, nil
}

// HasProof reports whether a proof was written for the bundle in dir. It stays true if the bundle is damaged
// afterwards, so that verification still sees the bundle and reports the damage.
func HasProof(dir string) bool {
	if m, err := ReadManifest(dir); err == nil {
		return m[ProofFile] != "" // the manifest maps each of the bundle's files to its digest
	}
	return disk.Exists(filepath.Join(dir, ProofFile))
}

// Remove deletes the files in a bundle's manifest, and the standard bundle files. An unsealed bundle has no
// Manifest, so its logs stay: they cannot be told from a user's files.
func Remove(dir string) error {
	defer disk.RemoveEmpty(dir)
	m, _ := ReadManifest(dir)
	return disk.RemoveFiles(dir, slices.Concat(slices.Collect(maps.Keys(m)), judgementFiles,
		[]string{HistoryFile, EventsFile, EvidenceFile, AttestationFile, ManifestFile})...)
}

// Size returns the total size of a bundle's files, as far as they can be listed.
func Size(dir string) int64 {
	_, size, _ := listTree(dir)
	return size
}

// IsSealed reports whether the bundle in dir was sealed, even if it has lost its manifest since.
func IsSealed(dir string) bool {
	return disk.Exists(filepath.Join(dir, ManifestFile)) || HasProof(dir)
}
