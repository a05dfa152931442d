package program

import (
	"archive/zip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Packed reports whether this is a release. Releases contain the programs of their source tree, and
// plain nats-server: [LatestServer], and the release that their daemon embeds. Command pack makes the archive.
func Packed() bool { return packed != "" }

// unpack returns a program of the release, from the cache if possible, and its version. wanted is that
// version, or "" for any.
func (b *builder) unpack(name, wanted string) (path, version string, err error) {
	archive, err := zip.NewReader(strings.NewReader(packed), int64(len(packed)))
	if err != nil {
		return "", "", fmt.Errorf("read the programs of this release: %w", err)
	}
	kind := name + "-" + b.goos()
	for _, f := range archive.File {
		if f.Name != kind || wanted != "" && f.Comment != wanted {
			continue
		}
		entry := fmt.Sprintf("%s-%08x", kind, f.CRC32)
		path = filepath.Join(b.Cache, entry, name)
		if info, err := os.Stat(path); err == nil && uint64(info.Size()) == f.UncompressedSize64 {
			now := time.Now()
			return path, f.Comment, os.Chtimes(filepath.Dir(path), now, now) // marks it as used, for prune
		}
		defer b.prune(kind + "-")
		path, err = b.store(name, entry, func(_, out string) error { return extract(f, out) })
		return path, f.Comment, err
	}
	return "", "", fmt.Errorf("this release does not contain %s for %s", name, b.goos())
}

func extract(f *zip.File, out string) error {
	from, err := f.Open()
	if err != nil {
		return fmt.Errorf("unpack %s: %w", f.Name, err)
	}
	if err := errors.Join(writeProgram(out, from), from.Close()); err != nil {
		return fmt.Errorf("unpack %s: %w", f.Name, err)
	}
	return nil
}
