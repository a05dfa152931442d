// Package datadir keeps code that was written for release 5da7d72 compiling. It forwards to sut/cluster/datadir.
//
// Deprecated: use sut/cluster/datadir.
package datadir

import (
	"os"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/datadir"
)

// Apply has moved.
//
// Deprecated: use [datadir.Apply].
func Apply(root *os.Root, e cluster.Edit) (cluster.Edited, error) { return datadir.Apply(root, e) }

// ErrBadEdit has moved.
//
// Deprecated: use [datadir.ErrBadEdit].
var ErrBadEdit = datadir.ErrBadEdit

// ErrNoChange has moved.
//
// Deprecated: use [datadir.ErrNoChange].
var ErrNoChange = datadir.ErrNoChange

// Files has moved.
//
// Deprecated: use [datadir.Files].
func Files(root *os.Root) ([]cluster.FileInfo, error) { return datadir.Files(root) }

// MaxChunk has moved.
//
// Deprecated: use [datadir.MaxChunk].
const MaxChunk = datadir.MaxChunk

// Probe has moved.
//
// Deprecated: use [datadir.Probe].
func Probe(root *os.Root, under string) (cluster.DiskProbe, error) {
	return datadir.Probe(root, under)
}

// Read has moved.
//
// Deprecated: use [datadir.Read].
func Read(root *os.Root, path string, offset int64, n int) ([]byte, error) {
	return datadir.Read(root, path, offset, n)
}
