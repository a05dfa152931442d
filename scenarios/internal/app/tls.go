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

// Certificate is a certificate of the user's own NATS servers, with its key and CA, in PEM format.
type Certificate struct {
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
	CA   []byte `json:"ca,omitempty"`
}

// configureTLS sets the tap's TLS options and the CAs that the applications should trust. It does
// nothing if the cluster does not use TLS.
func (g *Guest) configureTLS(opts *tap.Options, c cluster.Cluster) (err error) {
	if workload.Authorities(c) == nil {
		return nil
	}
	trust := c.(cluster.Secured).Trust()
	if opts.TLS, err = tap.TLS(trust, opts.Host); err != nil {
		return fmt.Errorf("make a certificate for the application's connections: %w", err)
	}
	g.rootCAs, opts.TLSFirst = trust.ClientRoots, handshakeFirst(c.Spec().Config)
	opts.OwnRoots = x509.NewCertPool()
	for _, own := range g.Certificates {
		pair, err := tls.X509KeyPair(own.Cert, own.Key)
		if err != nil {
			return fmt.Errorf("read the server's certificate: %w", err)
		}
		opts.Own, g.rootCAs = append(opts.Own, pair), slices.Concat(g.rootCAs, []byte("\n"), own.CA)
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
