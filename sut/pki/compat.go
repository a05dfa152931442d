package pki

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/sut/secret"
)

// Lifetimes of certificates whose request names none.
const (
	// AuthorityLifetime is that of an authority.
	AuthorityLifetime = authorityLifetime
	// LeafLifetime is that of a node's or client's certificate. It begins a week before its issue.
	LeafLifetime = backdate + leafLifetime
)

// AuthorityRequest describes an authority. Name is required.
type AuthorityRequest struct {
	Name      string // common name
	Algorithm Algorithm
	NotBefore time.Time     // zero means a week ago
	Lifetime  time.Duration // 0 means AuthorityLifetime
}

// NewAuthorityFrom creates an authority with a key of its own. It is the NewAuthority of release
// 5da7d72.
func NewAuthorityFrom(r AuthorityRequest) (*Authority, error) {
	if r.Name == "" {
		return nil, fmt.Errorf("create an authority: %w: it needs a name", ErrRequest)
	}
	return newAuthority(template(r.Name, r.NotBefore, cmp.Or(r.Lifetime, authorityLifetime)), r.Algorithm)
}

// LoadAuthority reads an authority from its two files. Only its owner may read the key's file.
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

// Certificate returns the authority's own certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// Write stores the authority's certificate and key as [Pair.Write] does.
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

// Write stores the key and then the certificate with [WriteFile]. A reader between the two sees a
// pair that does not match.
func (p Pair) Write(certFile, keyFile string) error {
	if err := WriteFile(keyFile, p.Key); err != nil {
		return err
	}
	return WriteFile(certFile, p.Cert)
}
