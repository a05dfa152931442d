package pins

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// appliedPin is the stem of the pin's own files in the folder of [Pin.Apply].
const appliedPin = "pin"

// Apply returns a folder in cache with the merged go.mod and go.sum. The go command takes them with
// -modfile=FOLDER/go.mod, or with -overlay=FOLDER/overlay.json. Only the overlay is safe in GOFLAGS, because
// it has no effect on other modules.
func (p Pin) Apply(cache string) (string, error) {
	m, err := p.merged()
	if err != nil {
		return "", err
	}
	// The go command spells its working directory with or without symbolic links, depending on $PWD.
	tree, err := filepath.Abs(p.tree)
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(tree)
	if err != nil {
		return "", err
	}
	digest := sha256.Sum256(fmt.Appendf(m.text(), "%q", []string{m.sums, p.Toolchain(), tree, resolved}))
	dir := filepath.Join(cache, fmt.Sprintf("pin-%s-%.8x", p.Version, digest))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for _, name := range []string{"go.mod", "go.sum"} {
		replace[filepath.Join(tree, name)] = filepath.Join(dir, name)
		replace[filepath.Join(resolved, name)] = filepath.Join(dir, name)
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	err = errors.Join(err, replaceFile(filepath.Join(dir, "overlay.json"), overlay), m.write(filepath.Join(dir, "go")))
	if p.Differs() {
		err = errors.Join(err, p.changes.write(filepath.Join(dir, appliedPin)))
	}
	return dir, err
}

// replaceFile never shows a part of the file to a build that runs at the same time.
func replaceFile(path string, content []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return nil
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".partial-")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Chmod(0o644), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), path)
}
