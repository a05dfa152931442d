package main

import (
	"io"

	"github.com/unibus/unibus/sut/base/spelling"
)

// readText reads a text file of at most limit bytes, and normalizes its encoding and line endings. The path "-"
// means standard input.
func readText(stdin io.Reader, path string, limit int64) ([]byte, error) {
	if path == "-" {
		return spelling.Read(stdin, limit)
	}
	return spelling.ReadFile(path, limit)
}
