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

// This file sets up TLS for the tap, the proxy between the user's application and the nodes. The tap terminates the
// application's TLS, so it needs a server certificate: one signed by the test cluster's CA, or one of the user's own
// (Options.UserCerts). If the user's servers map client certificates to users (verify_and_map), the tap also needs
// those users, to log in on the application's behalf.

// Certificate is a certificate of the user's own NATS servers, with its key and CA, in PEM format.
type Certificate struct {
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
	CA   []byte `json:"ca,omitempty"`
}

// configureTLS sets the tap's TLS options and the CAs that the applications should trust. It does
// nothing if the cluster does not use TLS.
func (g *Runner) configureTLS(opts *tap.Options, c cluster.Cluster) (err error) {
	// Only a cluster with TLS has CAs, and such a cluster implements cluster.Secured.
	if workload.Authorities(c) == nil {
		return nil
	}
	trust := c.(cluster.Secured).Trust()
	if opts.TLS, err = tap.TLS(trust, opts.Host); err != nil {
		return fmt.Errorf("make a certificate for the application's connections: %w", err)
	}
	g.rootCAs, opts.TLSFirst = trust.ClientRoots, handshakeFirst(c.Spec().Config)
	opts.UserCAs = x509.NewCertPool()
	for _, own := range g.Certificates {
		pair, err := tls.X509KeyPair(own.Cert, own.Key)
		if err != nil {
			return fmt.Errorf("read the server's certificate: %w", err)
		}
		opts.UserCerts = append(opts.UserCerts, pair)
		g.rootCAs = slices.Concat(g.rootCAs, []byte("\n"), own.CA)
		opts.UserCAs.AppendCertsFromPEM(own.CA)
	}
	if g.MapsUsers && c.Spec().Config != nil {
		opts.Users = usersOf(c.Spec().Config)
	}
	return nil
}

// handshakeFirst reports whether the configuration mentions handshake_first. The value does not matter: the option only
// lets an application start TLS before INFO, and the tap still sends INFO first to one that does not.
func handshakeFirst(c *cluster.ServerConfig) bool {
	if c == nil {
		return false
	}
	tls, _ := c.Settings["tls"].(map[string]any)
	return tls["handshake_first"] != nil
}

// usersOf returns the users in the configuration's authorization block and accounts.
func usersOf(c *cluster.ServerConfig) []tap.User {
	type block struct{ Users []tap.User }
	var settings struct {
		Authorization block
		Accounts      map[string]block
	}
	text, _ := json.Marshal(c.Settings) // the settings are plain values
	_ = json.Unmarshal(text, &settings) // settings of another shape yield no users
	users := settings.Authorization.Users
	for _, account := range settings.Accounts {
		users = append(users, account.Users...)
	}
	return users
}
