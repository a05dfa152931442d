// Package observe keeps code that was written for release 5da7d72 compiling. It forwards to sut/cluster/observe.
//
// Deprecated: use sut/cluster/observe.
package observe

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// All has moved.
//
// Deprecated: use [observe.All].
func All(ctx context.Context, c cluster.Cluster) []View { return observe.All(ctx, c) }

// ClientCertificate has moved.
//
// Deprecated: use [observe.ClientCertificate].
func ClientCertificate(ctx context.Context, n cluster.Node, roots *x509.CertPool) (*x509.Certificate, error) {
	return observe.ClientCertificate(ctx, n, roots)
}

// ErrNoGroup has moved.
//
// Deprecated: use [observe.ErrNoGroup].
var ErrNoGroup = observe.ErrNoGroup

// ErrNoLeader has moved.
//
// Deprecated: use [observe.ErrNoLeader].
var ErrNoLeader = observe.ErrNoLeader

// ErrNoRoutePort has moved.
//
// Deprecated: use [observe.ErrNoRoutePort].
var ErrNoRoutePort = observe.ErrNoRoutePort

// Get has moved.
//
// Deprecated: use [observe.Get].
func Get(ctx context.Context, url string) (int, []byte, error) { return observe.Get(ctx, url) }

// Leader has moved.
//
// Deprecated: use [observe.Leader].
func Leader(ctx context.Context, c cluster.Cluster, group string) (cluster.NodeID, error) {
	return observe.Leader(ctx, c, group)
}

// Node has moved.
//
// Deprecated: use [observe.Node].
func Node(ctx context.Context, n cluster.Node) View { return observe.Node(ctx, n) }

// Peer has moved.
//
// Deprecated: use [observe.Peer].
type Peer = observe.Peer

// Peers has moved.
//
// Deprecated: use [observe.Peers].
func Peers(ctx context.Context, c cluster.Cluster, group string) ([]cluster.NodeID, error) {
	return observe.Peers(ctx, c, group)
}

// Progress has moved.
//
// Deprecated: use [observe.Progress].
type Progress = observe.Progress

// RouteCertificate has moved.
//
// Deprecated: use [observe.RouteCertificate].
func RouteCertificate(ctx context.Context, n cluster.Node, own tls.Certificate,
	roots *x509.CertPool) (*x509.Certificate, error) {
	return observe.RouteCertificate(ctx, n, own, roots)
}

// Stream has moved.
//
// Deprecated: use [observe.Stream].
type Stream = observe.Stream

// View has moved.
//
// Deprecated: use [observe.View].
type View = observe.View

// WaitConverged has moved.
//
// Deprecated: use [observe.WaitConverged].
func WaitConverged(ctx context.Context, c cluster.Cluster, want Want) Progress {
	return observe.WaitConverged(ctx, c, want)
}

// Want has moved.
//
// Deprecated: use [observe.Want].
type Want = observe.Want
