// Package host keeps code that was written for release 5da7d72 compiling. Its contents have moved.
//
// Deprecated: use sut/cluster/powerfs/host.
package host

import (
	"context"

	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// Detach has moved.
//
// Deprecated: use [host.Detach].
func Detach(dir string) error { return host.Detach(dir) }

// Disk has moved.
//
// Deprecated: use [host.Disk].
type Disk = host.Disk

// ErrGone has moved.
//
// Deprecated: use [host.ErrGone].
var ErrGone = host.ErrGone

// ErrNoDisk has moved.
//
// Deprecated: use [host.ErrNoDisk].
var ErrNoDisk = host.ErrNoDisk

// FSName has moved.
//
// Deprecated: use [host.FSName].
const FSName = host.FSName

// Faulty has moved.
//
// Deprecated: use [host.Faulty].
type Faulty = host.Faulty

// MakeDir has moved.
//
// Deprecated: use [host.MakeDir].
func MakeDir(parent string) (string, error) { return host.MakeDir(parent) }

// MethodClearFault has moved.
//
// Deprecated: use [host.MethodClearFault].
const MethodClearFault = host.MethodClearFault

// MethodFail has moved.
//
// Deprecated: use [host.MethodFail].
const MethodFail = host.MethodFail

// MethodFaults has moved.
//
// Deprecated: use [host.MethodFaults].
const MethodFaults = host.MethodFaults

// MethodFreeze has moved.
//
// Deprecated: use [host.MethodFreeze].
const MethodFreeze = host.MethodFreeze

// MethodRenew has moved.
//
// Deprecated: use [host.MethodRenew].
const MethodRenew = host.MethodRenew

// MethodSetFault has moved.
//
// Deprecated: use [host.MethodSetFault].
const MethodSetFault = host.MethodSetFault

// MethodState has moved.
//
// Deprecated: use [host.MethodState].
const MethodState = host.MethodState

// MethodThaw has moved.
//
// Deprecated: use [host.MethodThaw].
const MethodThaw = host.MethodThaw

// Options has moved.
//
// Deprecated: use [host.Options].
type Options = host.Options

// Request has moved.
//
// Deprecated: use [host.Request].
type Request = host.Request

// Response has moved.
//
// Deprecated: use [host.Response].
type Response = host.Response

// Start has moved.
//
// Deprecated: use [host.Start].
func Start(ctx context.Context, o Options) (*Disk, error) { return host.Start(ctx, o) }

// Sweep has moved.
//
// Deprecated: use [host.Sweep].
func Sweep(parent string) (int, error) { return host.Sweep(parent) }

// Unavailable has moved.
//
// Deprecated: use [host.Unavailable].
func Unavailable() string { return host.Unavailable() }

// Unshared has moved.
//
// Deprecated: use [host.Unshared].
func Unshared() string { return host.Unshared() }
