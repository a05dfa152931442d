// Package process keeps code that was written for release 5da7d72 compiling. It forwards to sut/cluster/process.
//
// Deprecated: use sut/cluster/process.
package process

import (
	"context"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
)

// Backend has moved.
//
// Deprecated: use [process.Backend].
type Backend = process.Backend

// ErrPortTaken has moved.
//
// Deprecated: use [process.ErrPortTaken].
var ErrPortTaken = process.ErrPortTaken

// Missing has moved.
//
// Deprecated: use [process.Missing].
func Missing() cluster.Capabilities { return process.Missing() }

// Name has moved.
//
// Deprecated: use [process.Name].
const Name = process.Name

// New has moved.
//
// Deprecated: use [process.New].
func New(opts Options) *Backend { return process.New(opts) }

// Options has moved.
//
// Deprecated: use [process.Options].
type Options = process.Options

// Report has moved.
//
// Deprecated: use [process.Report].
type Report = process.Report

// Sweep has moved.
//
// Deprecated: use [process.Sweep].
func Sweep(ctx context.Context, dir string) (Report, error) { return process.Sweep(ctx, dir) }
