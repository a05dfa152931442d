package sample

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/disk"
)

// Seal writes a bundle up to the evidence.
func Seal(t T, h *history.History, ev reports.Evidence) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), ev.Scenario)
	SealIn(t, dir, h, ev)
	return dir
}

// SealIn is [Seal] in a given folder. Without a history, the recording is empty.
func SealIn(t T, dir string, h *history.History, ev reports.Evidence) {
	t.Helper()
	b, err := bundle.Create(dir)
	must(t, err)
	must(t, b.SaveSnapshot("statusz-n1", map[string]any{"node": "n1", "ready": true}))
	must(t, os.WriteFile(filepath.Join(b.LogDir(), "n1.log"), []byte("started\nready\n"), 0o644))
	if h != nil {
		// A recorder uses its own clock, so the file that it wrote is replaced.
		must(t, b.Abort())
		encoded, err := EncodeHistory(h)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, bundle.HistoryFile), Pack(encoded), 0o644))
		b = bundle.Recorded(dir)
	}
	_, err = b.Seal(ev)
	must(t, err)
}

// Finish judges a sealed bundle.
func Finish(t T, dir string) reports.Proof {
	t.Helper()
	s, err := bundle.Open(dir)
	must(t, err)
	p, err := s.Finish()
	must(t, err)
	return p
}

// SmallBundle writes a finished bundle that passes, and returns its folder.
func SmallBundle(t T) string {
	dir := Seal(t, SmallHistory(), Evidence("node-kill", Intact()))
	Finish(t, dir)
	return dir
}

// Read returns the content of a file.
func Read(t T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

// AppendTo appends text to a file.
func AppendTo(t T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path, append(Read(t, path), text...), 0o644))
}

// EditProof changes a bundle's proof.json and makes the manifest match.
func EditProof(dir string, edit func(p *reports.Proof)) error {
	p, err := bundle.ReadProof(dir)
	if err != nil {
		return err
	}
	edit(&p)
	if err := disk.WriteJSON(filepath.Join(dir, bundle.ProofFile), p); err != nil {
		return err
	}
	return Rehash(dir)
}

// Rehash writes the manifest for the files as they are now, as a forger would.
func Rehash(dir string) error {
	sums := map[string][sha256.Size]byte{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || name == bundle.ManifestFile {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		sums[name] = sha256.Sum256(content)
		return err
	})
	if err != nil {
		return err
	}
	var manifest []byte
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		manifest = fmt.Appendf(manifest, "%x  %s\n", sums[name], name)
	}
	return os.WriteFile(filepath.Join(dir, bundle.ManifestFile), manifest, 0o644)
}

// Files returns every file of a bundle.
func Files(t T, dir string) map[string][]byte {
	t.Helper()
	m := map[string][]byte{}
	must(t, filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(dir, p)
		m[rel] = Read(t, p)
		return err
	}))
	return m
}
