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

// A Login lets another program on this machine connect as the clients of a scope do. It has secrets.
type Login struct {
	Servers     []string
	Authorities []byte // nil without TLS
	Seed        []byte
	Keyless     *Keyless // nil if the seed logs in
}

// Keyless is the login for a configuration without nkeys. It is empty if all may connect.
type Keyless struct{ Token, Credentials string }

func (k *Keyless) options() []nats.Option {
	if k == nil {
		return nil
	}
	return withoutKey(k.Token, k.Credentials)
}

// Login returns that of the clients.
func (e *Env) Login() (Login, error) {
	id, keyless, err := e.user()
	l := Login{Servers: e.servers(0), Seed: id.seed, Keyless: keyless}
	if s, ok := e.Cluster.(cluster.Secured); ok && authorities(e.Cluster, e.config()) != nil {
		l.Authorities = s.Trust().ClientRoots
	}
	return l, err
}

// Connect connects once. Nothing is recorded.
func (l Login) Connect(ctx context.Context, name string) (*nats.Conn, error) {
	key, err := nkeys.FromSeed(l.Seed)
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	o := unibus.Options{Servers: l.Servers, InOrder: true, Key: key, Name: name, NATS: append(l.Keyless.options(),
		nats.NoReconnect(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))}
	if l.Authorities != nil {
		o.Authorities = func() (*x509.CertPool, error) { return pki.Pool(l.Authorities) }
	}
	return unibus.Connect(ctx, o)
}
