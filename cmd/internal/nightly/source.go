package nightly

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/unibus/unibus/sut/base/durable"
)

const (
	// SourceFile is the name of a zip archive next to [HistoryFile]. It holds the admitted build's source code,
	// for runs whose git repository lacks that build.
	SourceFile = "baseline.zip"

	maxSourceBytes = 128 << 20 // limits both the archive and its unpacked content
)

// SaveSource writes tree to a zip archive at path, with the build's name as the archive comment.
func SaveSource(path, build string, tree fs.FS) error {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	if err := errors.Join(w.SetComment(build), w.AddFS(tree), w.Close()); err != nil {
		return err
	}
	return durable.ReplaceShared(path, archive.Bytes())
}

// UnpackSource extracts the archive at path into the empty directory dir. It reports false if the archive is
// missing or holds a different build.
func UnpackSource(path, build, dir string) (found bool, _ error) {
	errTooLarge := fmt.Errorf("the source archive must be a regular file of at most %d MiB, packed or unpacked",
		maxSourceBytes>>20)
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case !info.Mode().IsRegular() || info.Size() > maxSourceBytes:
		return false, errTooLarge
	}
	archive, err := zip.OpenReader(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = archive.Close() }() // read-only
	if archive.Comment != build {
		return false, nil
	}
	remaining := uint64(maxSourceBytes)
	for _, f := range archive.File {
		if f.UncompressedSize64 > remaining {
			return false, errTooLarge
		}
		remaining -= f.UncompressedSize64
	}
	return true, os.CopyFS(dir, archive)
}
