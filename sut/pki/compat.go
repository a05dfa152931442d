package pki

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/sut/secret"
)

// This file keeps the API of release 5da7d72 available.

// Default certificate lifetimes.
const (
	// AuthorityLifetime is the default lifetime of a CA certificate.
	AuthorityLifetime = authorityLifetime
	// LeafLifetime is the default lifetime of a node or client certificate. It includes the week by which the certificate
	// is backdated.
	LeafLifetime = backdate + leafLifetime
)

// An AuthorityRequest describes a CA to create. Name is required.
type AuthorityRequest struct {
	Name      string // common name
	Algorithm Algorithm
	NotBefore time.Time     // zero means a week ago
	Lifetime  time.Duration // 0 means AuthorityLifetime
}

// NewAuthorityFrom creates a CA with a new key. In release 5da7d72, this function was called NewAuthority.
func NewAuthorityFrom(r AuthorityRequest) (*Authority, error) {
	if r.Name == "" {
		return nil, fmt.Errorf("create an authority: %w: it needs a name", ErrRequest)
	}
	return newAuthority(template(r.Name, r.NotBefore, cmp.Or(r.Lifetime, authorityLifetime)), r.Algorithm)
}

// LoadAuthority reads a CA from its certificate and key files. The key file must be readable only by its owner.
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return nil, fmt.Errorf("read an authority: %w", err)
	}
	key, err := secret.Read(keyFile)
	if err != nil {
		return nil, fmt.Errorf("read an authority: %w", err)
	}
	return ParseAuthority(cert, key)
}

// Certificate returns the CA's certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// Write stores the CA's certificate and key as [Pair.Write] does.
func (a *Authority) Write(certFile, keyFile string) error {
	key, err := a.KeyPEM()
	if err != nil {
		return fmt.Errorf("write an authority: %w", err)
	}
	return Pair{Cert: a.PEM(), Key: key}.Write(certFile, keyFile)
}

// NotAfter returns when the certificate expires.
func (p Pair) NotAfter() (time.Time, error) {
	certs, err := Parse(p.Cert)
	if err != nil {
		return time.Time{}, err
	}
	return certs[0].NotAfter, nil
}

// Write stores the key and then the certificate with [WriteFile]. A concurrent reader may see the new key with the old
// certificate.
func (p Pair) Write(certFile, keyFile string) error {
	if err := WriteFile(keyFile, p.Key); err != nil {
		return err
	}
	return WriteFile(certFile, p.Cert)
}
