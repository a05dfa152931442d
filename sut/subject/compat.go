// Package subject keeps code that was written for release 5da7d72 compiling. It forwards to the two packages that
// replace it.
//
// Deprecated: use sut/cluster/program and sut/cluster/launch.
package subject

import (
	"context"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Agent has moved.
//
// Deprecated: use [program.Agent].
func Agent(ctx context.Context, opts Options) (string, error) { return program.Agent(ctx, opts) }

// Digest has moved.
//
// Deprecated: use [program.Digest].
func Digest(path string) (string, error) { return program.Digest(path) }

// ErrNoGo has moved.
//
// Deprecated: use [program.ErrNoGo].
var ErrNoGo = program.ErrNoGo

// ErrNoSource has moved.
//
// Deprecated: use [program.ErrNoSource].
var ErrNoSource = program.ErrNoSource

// ErrNotNewer has moved.
//
// Deprecated: use [program.ErrNotNewer].
var ErrNotNewer = program.ErrNotNewer

// ErrUnavailable has moved.
//
// Deprecated: use [program.ErrUnavailable].
var ErrUnavailable = program.ErrUnavailable

// ErrUnknown has moved.
//
// Deprecated: use [program.ErrUnknown].
var ErrUnknown = program.ErrUnknown

// ErrVersion has moved.
//
// Deprecated: use [program.ErrVersion].
var ErrVersion = program.ErrVersion

// FindSource has moved.
//
// Deprecated: use [program.FindSource].
func FindSource(dir string) (string, error) { return program.FindSource(dir) }

// Mutant has moved.
//
// Deprecated: use [program.Mutant].
func Mutant(ctx context.Context, bug string, opts Options) (cluster.Build, error) {
	return program.Mutant(ctx, bug, opts)
}

// Options has moved.
//
// Deprecated: use [program.Options].
type Options = program.Options

// Parse has moved.
//
// Deprecated: use [program.Parse].
func Parse(name string) (cluster.Kind, string, error) { return program.Parse(name) }

// PowerFS has moved.
//
// Deprecated: use [program.PowerFS].
func PowerFS(ctx context.Context, opts Options) (string, error) {
	return program.PowerFS(ctx, opts)
}

// Previous has moved.
//
// Deprecated: use [program.Previous].
func Previous(ctx context.Context, of cluster.Build, opts Options) (cluster.Build, error) {
	return program.Previous(ctx, of, opts)
}

// PreviousServer has moved.
//
// Deprecated: use [program.PreviousServer].
const PreviousServer = program.PreviousServer

// Resolve has moved.
//
// Deprecated: use [program.Resolve].
func Resolve(ctx context.Context, name string, opts Options) (cluster.Build, error) {
	return program.Resolve(ctx, name, opts)
}

// Holder was renamed.
//
// Deprecated: use [program.Pause].
func Holder(ctx context.Context, opts Options) (string, error) { return program.Pause(ctx, opts) }

// Addresses has moved.
//
// Deprecated: use [launch.Addresses].
type Addresses = launch.Addresses

// Certificates has moved.
//
// Deprecated: use [launch.Certificates].
type Certificates = launch.Certificates

// Credentials has moved.
//
// Deprecated: use [launch.Credentials].
type Credentials = launch.Credentials

// File has moved.
//
// Deprecated: use [launch.File].
type File = launch.File

// NewCredentials has moved.
//
// Deprecated: use [launch.NewCredentials].
func NewCredentials(spec cluster.Spec) (*Credentials, error) { return launch.NewCredentials(spec) }

// Node has moved.
//
// Deprecated: use [launch.Node].
type Node = launch.Node

// Render has moved.
//
// Deprecated: use [launch.Render].
func Render(n Node) (Launch, error) { return launch.Render(n) }

// Secret has moved.
//
// Deprecated: use [launch.Secret].
func Secret(name string) bool { return launch.Secret(name) }

// SecretNames has moved.
//
// Deprecated: use [launch.SecretNames].
func SecretNames() []string { return launch.SecretNames() }

// Launch was renamed.
//
// Deprecated: use [launch.Command].
type Launch = launch.Command

// SyncPosture was renamed.
//
// Deprecated: use [launch.SyncPolicy].
func SyncPosture(spec cluster.Spec) string { return launch.SyncPolicy(spec) }

// ResolveFile was renamed.
//
// Deprecated: use [program.File].
func ResolveFile(kind cluster.Kind, path string) (cluster.Build, error) {
	return program.File(context.Background(), kind, path)
}

// Endpoints has moved.
//
// Deprecated: use [launch.Endpoints].
func Endpoints(kind cluster.Kind, client, http, monitor string) cluster.Endpoints {
	return launch.Endpoints(cluster.Spec{Build: cluster.Build{Kind: kind}}, client, http, monitor)
}
