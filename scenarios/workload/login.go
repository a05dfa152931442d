package workload

import (
	"context"
	"crypto/x509"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	unibus "github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/pki"
)

// A Login holds what another process on this machine needs to connect as the clients of a [Scope] do. It contains
// secrets.
type Login struct {
	Servers     []string
	Authorities []byte   // CA certificates in PEM format; nil without TLS
	Seed        []byte   // the user's nkey seed
	Keyless     *Keyless // nil if the client authenticates with Seed
}

// Keyless holds the token or the credentials file for a server configuration that does not use nkey users. Both
// fields are empty if the server requires no authentication.
type Keyless struct{ Token, Credentials string }

func (k *Keyless) options() []nats.Option {
	if k == nil {
		return nil
	}
	return keylessOptions(k.Token, k.Credentials)
}

// Login returns the servers and credentials that this Env's clients use.
func (e *Env) Login() (Login, error) {
	id, keyless, err := e.user()
	l := Login{Servers: e.serverURLs(0), Seed: id.seed, Keyless: keyless} // serverURLs(0) begins at the first node
	// A cluster can have certificates although the user's configuration has no TLS. authorities is nil then.
	if s, ok := e.Cluster.(cluster.Secured); ok && authorities(e.Cluster, e.userConfig()) != nil {
		l.Authorities = s.Trust().ClientRoots
	}
	return l, err
}

// Connect opens a connection that does not reconnect and is not recorded in the history.
func (l Login) Connect(ctx context.Context, name string) (*nats.Conn, error) {
	key, err := nkeys.FromSeed(l.Seed)
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	// The empty error handler replaces nats.go's default one, which prints asynchronous errors to stderr.
	options := unibus.Options{Servers: l.Servers, InOrder: true, Key: key, Name: name, NATS: append(l.Keyless.options(),
		nats.NoReconnect(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))}
	if l.Authorities != nil {
		options.Authorities = func() (*x509.CertPool, error) { return pki.Pool(l.Authorities) }
	}
	return unibus.Connect(ctx, options)
}
