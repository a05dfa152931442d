package main

import (
	"io"

	"github.com/unibus/unibus/sut/spelling"
)

// readText reads a file that a person wrote, however it was saved. "-" is standard input.
func readText(stdin io.Reader, path string, limit int64) ([]byte, error) {
	if path == "-" {
		return spelling.Read(stdin, limit)
	}
	return spelling.ReadFile(path, limit)
}
