//go:build linux

// Package fusemount keeps code that was written for release 5da7d72 compiling. Its contents have moved.
//
// Deprecated: use sut/cluster/powerfs/fusemount.
package fusemount

import (
	"github.com/unibus/unibus/sut/cluster/powerfs"
	"github.com/unibus/unibus/sut/cluster/powerfs/fusemount"
)

// Mount has moved.
//
// Deprecated: use [fusemount.Mount].
type Mount = fusemount.Mount

// New has moved.
//
// Deprecated: use [fusemount.New].
func New(fs *powerfs.FS, dir string, o Options) (*Mount, error) { return fusemount.New(fs, dir, o) }

// Options has moved.
//
// Deprecated: use [fusemount.Options].
type Options = fusemount.Options
