// Package pki creates certificate authorities, and certificates for nodes and clients.
//
// A unibus cluster has two authorities. One signs the certificates of routes, which each node uses
// as a server and as a client. The other signs the certificates of the client port, and those of
// clients where nodes require them.
package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/sut/internal/atomicfile"
)

const (
	authorityLifetime = 10 * 365 * 24 * time.Hour
	leafLifetime      = 390 * 24 * time.Hour // current platforms accept 397 days at most, backdate included
	backdate          = 7 * 24 * time.Hour   // for hosts whose clock is behind

	certificateBlock = "CERTIFICATE"
	keyBlock         = "PRIVATE KEY" // PKCS #8
)

// Usage is what a certificate may be used for.
type Usage int

// Usages. A route needs Both: nodes dial and accept.
const (
	Both Usage = iota
	Server
	Client
)

// Algorithm is the kind of a key.
type Algorithm string

// Algorithms. The zero value means ECDSA.
const (
	ECDSA   Algorithm = "ecdsa" // P-256
	Ed25519 Algorithm = "ed25519"
)

// Errors that callers test for.
var (
	ErrRequest = errors.New("the request for a certificate is not complete")
	ErrPEM     = errors.New("there is no such PEM block")
)

// Authority signs certificates.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority creates an authority with a key of its own.
func NewAuthority(name string) (*Authority, error) {
	t := template(name, time.Time{}, authorityLifetime)
	t.IsCA, t.MaxPathLenZero = true, true // it signs no other authority
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	pair, err := sign(t, ECDSA, nil)
	if err != nil {
		return nil, fmt.Errorf("create a CA: %w", err)
	}
	return ParseAuthority(pair.Cert, pair.Key)
}

// ParseAuthority reads an authority from its PEM blocks.
func ParseAuthority(certPEM, keyPEM []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("read a CA: %w", err)
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("read a CA: %w: the certificate may not sign others", ErrRequest)
	}
	return &Authority{cert: pair.Leaf, key: key}, nil
}

// PEM returns the authority's certificate, without the key.
func (a *Authority) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: a.cert.Raw})
}

// KeyPEM returns the authority's key, which is a secret.
func (a *Authority) KeyPEM() ([]byte, error) { return keyPEM(a.key) }

// Pool trusts this authority alone.
func (a *Authority) Pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.cert)
	return p
}

// Bundle joins the certificates of authorities, for a change from one to another.
func Bundle(authorities ...*Authority) []byte {
	var b bytes.Buffer
	for _, a := range authorities {
		b.Write(a.PEM())
	}
	return b.Bytes()
}

// Request describes a certificate. Name is required, and a server's certificate needs a host.
type Request struct {
	Name     string   // common name
	Hosts    []string // names and IP addresses of the holder
	Usage    Usage
	Lifetime time.Duration // 0 means about a year; a negative one creates an expired certificate, for tests
	// NotBefore is when the certificate becomes valid; zero means a week ago.
	NotBefore time.Time
	Algorithm Algorithm
}

// Issue creates a key and its certificate.
func (a *Authority) Issue(r Request) (Pair, error) {
	if r.Name == "" || r.Usage != Client && len(r.Hosts) == 0 {
		return Pair{}, fmt.Errorf("issue a certificate: %w: it needs a name, and a server's needs hosts", ErrRequest)
	}
	if r.Lifetime == 0 {
		r.Lifetime = leafLifetime
	}
	t := template(r.Name, r.NotBefore, r.Lifetime)
	t.KeyUsage = x509.KeyUsageDigitalSignature
	if r.Usage != Client {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if r.Usage != Server {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	for _, h := range r.Hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	pair, err := sign(t, r.Algorithm, a)
	if err != nil {
		return pair, fmt.Errorf("issue a certificate: %w", err)
	}
	return pair, nil
}

func template(name string, notBefore time.Time, lifetime time.Duration) *x509.Certificate {
	notAfter := notBefore.Add(lifetime)
	if notBefore.IsZero() {
		now := time.Now()
		notBefore, notAfter = now.Add(-backdate), now.Add(lifetime)
	}
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, BasicConstraintsValid: true,
		NotBefore: notBefore, NotAfter: notAfter}
}

func newKey(algorithm Algorithm) (crypto.Signer, error) {
	switch algorithm {
	case "", ECDSA:
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case Ed25519:
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	}
	return nil, fmt.Errorf("%w: the algorithm %q is not known", ErrRequest, algorithm)
}

// sign creates a key and a certificate; nil signs the certificate with its own key.
func sign(t *x509.Certificate, algorithm Algorithm, by *Authority) (Pair, error) {
	key, err := newKey(algorithm)
	if err != nil {
		return Pair{}, err
	}
	if by == nil {
		by = &Authority{t, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, by.cert, key.Public(), by.key)
	if err != nil {
		return Pair{}, err
	}
	secret, err := keyPEM(key)
	return Pair{Cert: pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der}), Key: secret}, err
}

func keyPEM(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), err
}

// Pair is a certificate and its key, as PEM.
type Pair struct {
	Cert []byte
	Key  []byte // secret
}

// TLS returns the pair for crypto/tls.
func (p Pair) TLS() (tls.Certificate, error) { return tls.X509KeyPair(p.Cert, p.Key) }

// WriteFile replaces a file, readable for its owner alone. Readers see the old content or the new.
func WriteFile(path string, content []byte) error {
	if err := atomicfile.WriteFile(path, content); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Base(path), err)
	}
	return nil
}

// Parse reads all certificates of a bundle. It fails if there is none, or if one of them is
// damaged.
func Parse(bundle []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for {
		var block *pem.Block
		if block, bundle = pem.Decode(bundle); block == nil {
			break
		}
		if block.Type != certificateBlock {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("read certificates: %w", err)
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("read certificates: %w: %s", ErrPEM, certificateBlock)
	}
	return certs, nil
}

// Pool trusts the authorities of a bundle.
func Pool(bundle []byte) (*x509.CertPool, error) {
	certs, err := Parse(bundle)
	if err != nil {
		return nil, err
	}
	p := x509.NewCertPool()
	for _, c := range certs {
		p.AddCert(c)
	}
	return p, nil
}
