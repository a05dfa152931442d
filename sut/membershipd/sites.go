package membershipd

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// Sites connects a cluster with a second one at another site, which mirrors its streams. The second
// site dials, as leaf nodes of NATS:
//
//	first site                                             second site
//	BUS: ORDERS -> consumer "east" -> SITES <- TLS, nkey of user "east" - BUS: mirror of ORDERS
//
// Neither JetStream nor the control plane extends across the connection. An administrator of the
// first site creates the consumers, so the second site gets no other messages.
type Sites struct {
	LeafnodeListen   string   // host:port for the leaf nodes of other sites; "" for none
	LeafnodeRemotes  []string // host:port where the first site listens; none if there is no other site to mirror
	LeafnodeNkeyFile string   // with the seed of this site's user at the first site
	LeafnodeCA       string   // PEM bundle that signs the first site's certificates; "" for the host's authorities
}

func (s Sites) checkSites() error {
	for _, r := range s.LeafnodeRemotes {
		if host, _, err := splitAddress(r); err != nil || host == "" {
			return fmt.Errorf("--leafnode-remotes: %q is not host:port", r)
		}
	}
	switch {
	case (len(s.LeafnodeRemotes) == 0) != (s.LeafnodeNkeyFile == ""):
		return errors.New("--leafnode-remotes and --leafnode-nkey-file: give both or neither")
	case s.LeafnodeCA != "" && len(s.LeafnodeRemotes) == 0:
		return errors.New("--leafnode-ca needs --leafnode-remotes")
	}
	return nil
}

// sitesAccount is all that the leaf nodes of other sites can reach. cluster is the name of this one,
// which they use like a domain of JetStream.
const sitesAccount = `
  SITES: {
    limits: {max_payload: 1MB}
    imports: [
      {service: {account: BUS, subject: "$JS.API.CONSUMER.RESET.*.*"}, to: "$JS.%s.API.CONSUMER.RESET.$1.$2"}
      {service: {account: BUS, subject: "$JS.FC.*.*.*"}}
      {stream: {account: BUS, subject: "%s"}}
    ]
  }
`

// sitesExports are what BUS gives to that account.
const sitesExports = `
    exports: [
      {service: "$JS.API.CONSUMER.RESET.*.*", accounts: [SITES]}
      {service: "$JS.FC.*.*.*", accounts: [SITES]}
      {stream: "%s", accounts: [SITES]}
    ]
`

// siteAccounts returns the parts of the accounts' configuration that other sites need.
func (s Sites) siteAccounts(cluster string) (account, exports string) {
	if s.LeafnodeListen == "" {
		return "", ""
	}
	mirrors := access.MirrorSubject("*", "*")
	return fmt.Sprintf(sitesAccount, cluster, mirrors), fmt.Sprintf(sitesExports, mirrors)
}

// connectSites makes a server listen for other sites, and connect to the first one. Both use the
// certificates for clients.
func (s Sites) connectSites(o *server.Options, set *certs.Set) (err error) {
	own := set.Of(certs.Clients)
	if s.LeafnodeListen != "" {
		if o.LeafNode.Host, o.LeafNode.Port, err = splitAddress(s.LeafnodeListen); err != nil {
			return fmt.Errorf("address for leaf nodes: %w", err)
		}
		o.LeafNode.Host, o.LeafNode.NoAdvertise = anyHost(o.LeafNode.Host), true
		o.LeafNode.AuthTimeout = authTimeout
		o.LeafNode.TLSConfig, o.LeafNode.TLSTimeout = own.TLSConfig(), authTimeout
	}
	if len(s.LeafnodeRemotes) == 0 {
		return nil
	}
	seed, err := client.LoadSeed(s.LeafnodeNkeyFile)
	if err != nil {
		return fmt.Errorf("--leafnode-nkey-file: %w", err)
	}
	key, err := seed.Seed()
	if err != nil {
		return fmt.Errorf("--leafnode-nkey-file: %w", err)
	}
	r := &server.RemoteLeafOpts{LocalAccount: streams.AccountBus, Nkey: string(key), TLSTimeout: authTimeout}
	for _, host := range s.LeafnodeRemotes {
		r.URLs = append(r.URLs, &url.URL{Scheme: "nats-leaf", Host: host})
	}
	if s.LeafnodeCA != "" {
		r.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool(),
			GetClientCertificate: own.ClientCertificate}
		pem, err := os.ReadFile(s.LeafnodeCA)
		if err != nil {
			return fmt.Errorf("--leafnode-ca: %w", err)
		}
		if !r.TLSConfig.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("--leafnode-ca: %s has no certificate", s.LeafnodeCA)
		}
	}
	o.LeafNode.Remotes = []*server.RemoteLeafOpts{r}
	return nil
}
