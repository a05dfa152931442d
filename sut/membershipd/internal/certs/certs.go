// Package certs loads the certificates, keys and authorities of a node's listeners. It reloads them
// while the node runs.
package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/pki"
	"github.com/unibus/unibus/sut/secret"
)

// Values of --tls-client-auth.
const (
	// ClientAuthNone does not ask clients for a certificate. They prove their nkey.
	ClientAuthNone = "none"
	// ClientAuthVerify refuses clients without a certificate that an authority in Files.TLSCA
	// signed.
	ClientAuthVerify = "verify"
)

// handshakeTimeout is in seconds. The default of two is too short on a loaded machine.
const handshakeTimeout = 5.0

// ErrUnusable is wrapped by errors about certificates, keys and authorities.
var ErrUnusable = errors.New("TLS")

// Names of the listeners that have certificates.
const (
	Clients = "clients"
	Routes  = "routes"
	// Websockets exists only where they have another certificate than Clients.
	Websockets = "websockets"
)

// Files holds the settings of both listeners, as the flags give them.
type Files struct {
	TLSCert        string // PEM, shown to clients; "" means plain text
	TLSKey         string
	TLSCA          string // bundle of the authorities that sign clients' certificates, for ClientAuthVerify
	TLSClientAuth  string // ClientAuthNone or ClientAuthVerify
	ClusterTLSCert string // PEM, shown to other nodes; "" means plain text
	ClusterTLSKey  string
	ClusterTLSCA   string // bundle of the authorities that sign route certificates

	WebsocketTLSCert string // PEM, shown to websocket clients; "" means TLSCert
	WebsocketTLSKey  string
}

// ListenerNames lists all listeners, with and without certificates.
var ListenerNames = []string{Clients, Routes}

// Check returns the first error in the settings. It reads no file.
func (c Files) Check() error {
	switch {
	case c.TLSClientAuth != ClientAuthNone && c.TLSClientAuth != ClientAuthVerify && c.TLSClientAuth != "":
		return fmt.Errorf("--tls-client-auth %q: want %q or %q", c.TLSClientAuth, ClientAuthNone, ClientAuthVerify)
	case (c.TLSCert == "") != (c.TLSKey == ""):
		return errors.New("--tls-cert and --tls-key: give both or neither")
	case c.TLSCert == "" && (c.TLSCA != "" || c.TLSClientAuth == ClientAuthVerify):
		return errors.New("--tls-ca and --tls-client-auth verify need --tls-cert and --tls-key")
	case c.TLSClientAuth == ClientAuthVerify && c.TLSCA == "":
		return errors.New("--tls-client-auth verify needs --tls-ca")
	case (c.ClusterTLSCert == "") != (c.ClusterTLSKey == "") || (c.ClusterTLSCert == "") != (c.ClusterTLSCA == ""):
		return errors.New("--cluster-tls-cert, --cluster-tls-key and --cluster-tls-ca: give all three or none")
	}
	return nil
}

// Set holds the certificates of a node's listeners. The files may change at any time:
//
//	files --(poll, SIGHUP)--> read all, check --> valid:   used for every new handshake
//	                                          --> invalid: the previous ones stay in use; the log,
//	                                              the status and a metric say why; read again
//	                                              after a minute
//
// Open connections keep the certificates that they were made with.
type Set struct {
	log       *slog.Logger
	now       func() time.Time
	listeners []*Listener // only those with certificates
}

// Listener holds the certificate, key and authorities of one listener.
type Listener struct {
	listener      string
	cert, key, ca string // file names; ca may be ""
	clientAuth    tls.ClientAuthType
	hosts         []string // hosts of --routes, one of which the certificate must name; nil for clients

	current atomic.Pointer[material]
	tried   fingerprint // of the files that were read last, valid or not
	triedAt time.Time

	mu       sync.Mutex
	reloads  uint64
	failures uint64
	failure  string // why the present files are not in use
	cause    string // failure without the time of the attempt
}

// material is the content of the files at one moment. It is immutable.
type material struct {
	pair        tls.Certificate
	leaf        *x509.Certificate
	authorities []*x509.Certificate
	pool        *x509.CertPool
	accept      *tls.Config
	loaded      time.Time
}

// New reads the files of all listeners and returns an error if one of them cannot be used. Later,
// an invalid file is only reported.
func New(c Files, routes []string, log *slog.Logger) (*Set, error) {
	cs := &Set{log: log, now: time.Now}
	for _, k := range []*Listener{
		{listener: Clients, cert: c.TLSCert, key: c.TLSKey, ca: c.TLSCA},
		{listener: Websockets, cert: c.WebsocketTLSCert, key: c.WebsocketTLSKey, ca: c.TLSCA},
	} {
		if k.cert == "" {
			continue
		}
		if c.TLSClientAuth == ClientAuthVerify {
			k.clientAuth = tls.RequireAndVerifyClientCert
		}
		cs.listeners = append(cs.listeners, k)
	}
	if c.ClusterTLSCert != "" {
		cs.listeners = append(cs.listeners, &Listener{
			listener: Routes, cert: c.ClusterTLSCert, key: c.ClusterTLSKey, ca: c.ClusterTLSCA,
			clientAuth: tls.RequireAndVerifyClientCert, hosts: routeHosts(routes),
		})
	}
	for _, k := range cs.listeners {
		k.tried = k.fingerprint()
		m, err := k.load(cs.now())
		if err == nil {
			err = cs.checkAuthorities(k, m)
		}
		if err != nil {
			return nil, fmt.Errorf("%w of %s: %w", ErrUnusable, k.listener, err)
		}
		k.current.Store(m)
	}
	return cs, nil
}

// routeHosts returns the hosts of addresses.
func routeHosts(routes []string) []string {
	var hosts []string
	for _, r := range routes {
		if host, _, err := net.SplitHostPort(r); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// Of returns a listener, or nil if that listener uses plain text.
func (cs *Set) Of(listener string) *Listener {
	if cs == nil {
		return nil
	}
	for _, k := range cs.listeners {
		if k.listener == listener {
			return k
		}
	}
	return nil
}

// checkAuthorities refuses an authority that signs for both listeners. Its clients could open
// routes.
func (cs *Set) checkAuthorities(k *Listener, m *material) error {
	for _, other := range cs.listeners {
		om := other.current.Load()
		if (other.listener == Routes) == (k.listener == Routes) || om == nil {
			continue
		}
		for _, a := range m.authorities {
			for _, b := range om.authorities {
				if a.Equal(b) {
					return fmt.Errorf("the CA %q also signs for %s: routes need their own CA",
						a.Subject.CommonName, other.listener)
				}
			}
		}
	}
	return nil
}

// load reads and checks the files of a listener.
func (k *Listener) load(now time.Time) (*material, error) {
	certPEM, err := os.ReadFile(k.cert)
	if err != nil {
		return nil, fmt.Errorf("read the certificate: %w", err)
	}
	keyPEM, err := secret.Read(k.key)
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}
	m := &material{loaded: now}
	if m.pair, err = tls.X509KeyPair(certPEM, keyPEM); err != nil {
		return nil, fmt.Errorf("read %s and its key: %w", k.cert, err)
	}
	if m.leaf, err = x509.ParseCertificate(m.pair.Certificate[0]); err != nil {
		return nil, fmt.Errorf("read %s: %w", k.cert, err)
	}
	m.pair.Leaf = m.leaf
	if k.ca != "" {
		if m.authorities, m.pool, err = readAuthorities(k.ca); err != nil {
			return nil, fmt.Errorf("read the CA certificates: %w", err)
		}
	}
	if err := k.check(m, now); err != nil {
		return nil, err
	}
	m.accept = k.acceptConfig(m)
	return m, nil
}

// check refuses a certificate that no peer would accept.
func (k *Listener) check(m *material, now time.Time) error {
	switch {
	case now.After(m.leaf.NotAfter):
		return fmt.Errorf("the certificate %s expired at %s, by this node's clock", k.cert,
			m.leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(m.leaf.NotBefore):
		return fmt.Errorf("the certificate %s is not valid before %s, which is in the future by this node's clock",
			k.cert, m.leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	if k.listener != Routes {
		return allows(m.leaf, x509.ExtKeyUsageServerAuth)
	}
	for _, u := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := verifyChain(m.leaf, m.pair.Certificate[1:], m.pool, "", u, now); err != nil {
			return fmt.Errorf("the certificate %s cannot be used for both sides of a route: %w", k.cert, err)
		}
	}
	if !goodForOne(m.leaf, k.hosts) {
		return fmt.Errorf("the certificate %s names none of the hosts in --routes (%s)", k.cert,
			strings.Join(k.hosts, ", "))
	}
	return nil
}

// allows checks the extended key usage of a certificate.
func allows(leaf *x509.Certificate, usage x509.ExtKeyUsage) error {
	if len(leaf.ExtKeyUsage) == 0 {
		return nil
	}
	for _, u := range leaf.ExtKeyUsage {
		if u == usage || u == x509.ExtKeyUsageAny {
			return nil
		}
	}
	return errors.New("the certificate is not for servers")
}

func goodForOne(leaf *x509.Certificate, hosts []string) bool {
	for _, h := range hosts {
		if leaf.VerifyHostname(h) == nil {
			return true
		}
	}
	return false
}

// verifyChain verifies leaf against roots. host "" accepts any host.
func verifyChain(leaf *x509.Certificate, rest [][]byte, roots *x509.CertPool, host string, usage x509.ExtKeyUsage,
	now time.Time) error {
	between := x509.NewCertPool()
	for _, der := range rest {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		between.AddCert(c)
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, DNSName: host, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

// readAuthorities reads a PEM bundle of CA certificates.
func readAuthorities(path string) ([]*x509.Certificate, *x509.CertPool, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	all, err := pki.Parse(b)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	pool := x509.NewCertPool()
	for _, c := range all {
		if !c.IsCA {
			return nil, nil, fmt.Errorf("%s: %q is not a CA certificate", path, c.Subject.CommonName)
		}
		pool.AddCert(c)
	}
	return all, pool, nil
}

// acceptConfig configures the accepting side of a handshake. It issues no session tickets: no
// client here keeps them, and they would outlive a change of the authorities.
func (k *Listener) acceptConfig(m *material) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.pair}, ClientAuth: k.clientAuth,
		ClientCAs: m.pool, SessionTicketsDisabled: true,
	}
}

// TLSConfig returns the configuration for the embedded server, which takes it only once. Each
// handshake uses the certificates that are loaded then.
//
// crypto/tls offers no callback for the authorities of the dialing side. So it does not verify
// there, and VerifyConnection does it with the present authorities. The accepting side uses the
// result of GetConfigForClient instead.
func (k *Listener) TLSConfig() *tls.Config {
	if k == nil {
		return nil
	}
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: k.clientAuth,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return k.current.Load().accept, nil },
	}
	if k.listener == Routes {
		c.InsecureSkipVerify = true
		c.VerifyConnection = k.verifyDialed
		c.GetClientCertificate = k.ClientCertificate
	}
	return c
}

// ClientCertificate is for the dialing side of a handshake, if the other side asks for a
// certificate. It returns an empty one for plain text.
func (k *Listener) ClientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if k == nil {
		return &tls.Certificate{}, nil
	}
	return &k.current.Load().pair, nil
}

// UnverifiedRoutes begins a warning that nats-server logs when TLSConfig skips the verification of
// crypto/tls. The warning is wrong, because verifyDialed verifies.
const UnverifiedRoutes = "TLS certificate chain and hostname of solicited routes will not be verified"

// verifyDialed checks the certificate of a node that this node dialed. A route authority must have
// signed it, for servers, and it must name the dialed host. crypto/tls does not tell a dialed IP
// address; then the certificate must name one of the hosts of --routes.
func (k *Listener) verifyDialed(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return errors.New("the other node presented no certificate")
	}
	leaf := cs.PeerCertificates[0]
	var rest [][]byte
	for _, c := range cs.PeerCertificates[1:] {
		rest = append(rest, c.Raw)
	}
	if err := verifyChain(leaf, rest, k.current.Load().pool, cs.ServerName, x509.ExtKeyUsageServerAuth,
		time.Now()); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: cs.PeerCertificates, Err: err}
	}
	if cs.ServerName == "" && !goodForOne(leaf, k.hosts) {
		return &tls.CertificateVerificationError{UnverifiedCertificates: cs.PeerCertificates,
			Err: errors.New("the certificate names none of the hosts in --routes")}
	}
	return nil
}

// Apply encrypts a server's routes if they have certificates. The firewall does so for clients.
// Apply asks for verification on both sides, which only nats-server's own configuration file
// implies.
func (cs *Set) Apply(o *server.Options) {
	if k := cs.Of(Routes); k != nil {
		o.Cluster.TLSConfig, o.Cluster.TLSTimeout = k.TLSConfig(), handshakeTimeout
	}
}
