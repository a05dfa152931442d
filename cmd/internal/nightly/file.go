package nightly

import (
	"encoding/json"
	"fmt"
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
	return durable.ReplaceShared(path, append(text, '\n'))
}
