package app

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Certificate is one of the user's servers, as PEM.
type Certificate struct {
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
	CA   []byte `json:"ca,omitempty"`
}

// secure completes the options for a cluster with TLS.
func (g *Guest) secure(opts *tap.Options, c cluster.Cluster) (err error) {
	if workload.Authorities(c) == nil {
		return nil
	}
	trust := c.(cluster.Secured).Trust()
	if opts.TLS, err = tap.TLS(trust, opts.Host); err != nil {
		return fmt.Errorf("make a certificate for the application's connections: %w", err)
	}
	g.roots, opts.TLSFirst = trust.ClientRoots, handshakeFirst(c.Spec().Config)
	opts.OwnRoots = x509.NewCertPool()
	for _, own := range g.Certificates {
		pair, err := tls.X509KeyPair(own.Cert, own.Key)
		if err != nil {
			return fmt.Errorf("read the server's certificate: %w", err)
		}
		opts.Own, g.roots = append(opts.Own, pair), slices.Concat(g.roots, []byte("\n"), own.CA)
		opts.OwnRoots.AppendCertsFromPEM(own.CA)
	}
	if g.MapsUsers && c.Spec().Config != nil {
		opts.Users = usersOf(c.Spec().Config)
	}
	return nil
}

func handshakeFirst(c *cluster.ServerConfig) bool {
	if c == nil {
		return false
	}
	tls, _ := c.Settings["tls"].(map[string]any)
	return tls["handshake_first"] != nil
}

func usersOf(c *cluster.ServerConfig) []tap.User {
	type block struct{ Users []tap.User }
	var settings struct {
		Authorization block
		Accounts      map[string]block
	}
	text, _ := json.Marshal(c.Settings) // plain values
	_ = json.Unmarshal(text, &settings) // what has another form has no users
	users := settings.Authorization.Users
	for _, account := range settings.Accounts {
		users = append(users, account.Users...)
	}
	return users
}
