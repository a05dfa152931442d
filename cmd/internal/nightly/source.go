package nightly

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

const (
	// SourceFile is beside the record. It has the source of the admitted build, for nights whose git lacks it.
	SourceFile = "baseline.zip"

	maxSourceBytes = 128 << 20 // packed and unpacked
)

// KeepSource writes the source of a build.
func KeepSource(path, build string, tree fs.FS) error {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	if err := errors.Join(w.SetComment(build), w.AddFS(tree), w.Close()); err != nil {
		return err
	}
	return replaceFile(path, archive.Bytes())
}

// UnpackSource puts the source of a build into an empty folder. It reports false if the file is missing, or is of
// another build.
func UnpackSource(path, build, dir string) (found bool, _ error) {
	tooLarge := fmt.Errorf("it is not an archive of up to %d MiB", maxSourceBytes>>20)
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case !info.Mode().IsRegular() || info.Size() > maxSourceBytes:
		return false, tooLarge
	}
	archive, err := zip.OpenReader(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = archive.Close() }() // read-only
	if archive.Comment != build {
		return false, nil
	}
	left := uint64(maxSourceBytes)
	for _, f := range archive.File {
		if f.UncompressedSize64 > left {
			return false, tooLarge
		}
		left -= f.UncompressedSize64
	}
	return true, os.CopyFS(dir, archive)
}
