package nightly

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/base/spelling"
)

// readJSON decodes the file at path, and rejects it if its "format" field differs from format.
func readJSON[T History | Progress](path, format string, into *T) error {
	text, err := spelling.ReadFile(path, maxJSONBytes)
	if err != nil {
		return err
	}
	var head struct {
		Format string `json:"format"`
	}
	if json.Unmarshal(text, &head) == nil && head.Format != format {
		return fmt.Errorf("%s has the format %q, but this version reads only %s", filepath.Base(path), head.Format, format)
	}
	return json.Unmarshal(text, into)
}

func writeJSON[T History | Progress](path string, content T) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return replaceFile(path, append(text, '\n'))
}

// replaceFile atomically replaces the file at path with a world-readable file. After a crash or a power
// failure, path has either the old content or the new content.
func replaceFile(path string, content []byte) error {
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	_ = durable.SyncDir(filepath.Dir(path)) // Windows and some shared folders cannot sync a directory
	return nil
}
