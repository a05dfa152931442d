package pki_test

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/pki"
)

func TestAStoredAuthorityIssuesWithEachAlgorithm(t *testing.T) {
	for algorithm, want := range map[pki.Algorithm]x509.PublicKeyAlgorithm{
		"": x509.ECDSA, pki.ECDSA: x509.ECDSA, pki.Ed25519: x509.Ed25519,
	} {
		first, err := pki.NewAuthorityFrom(pki.AuthorityRequest{Name: "routes", Algorithm: algorithm})
		if err != nil {
			t.Fatal(err)
		}
		certFile, keyFile := filepath.Join(t.TempDir(), "ca.pem"), filepath.Join(t.TempDir(), "ca.key")
		if err := first.Write(certFile, keyFile); err != nil {
			t.Fatal(err)
		}
		loaded, err := pki.LoadAuthority(certFile, keyFile)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := loaded.Issue(pki.Request{Name: "n1", Hosts: []string{"n1"}, Algorithm: algorithm})
		if err != nil {
			t.Fatal(err)
		}
		certs, err := pki.Parse(pair.Cert)
		if err != nil {
			t.Fatal(err)
		}
		leaf := certs[0]
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: first.Pool(), DNSName: "n1"}); err != nil {
			t.Errorf("%q: %v", algorithm, err)
		}
		if own := loaded.Certificate().PublicKeyAlgorithm; own != want || leaf.PublicKeyAlgorithm != want {
			t.Errorf("%q: the authority's key is %v, the leaf's %v", algorithm, own, leaf.PublicKeyAlgorithm)
		}
		if end, err := pair.NotAfter(); err != nil || end.Sub(leaf.NotBefore) != pki.LeafLifetime {
			t.Errorf("%q: valid from %v to %v (%v), want %v", algorithm, leaf.NotBefore, end, err, pki.LeafLifetime)
		}
		if err := os.Chmod(keyFile, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := pki.LoadAuthority(certFile, keyFile); err == nil {
			t.Errorf("%q: a key that everybody may read was loaded", algorithm)
		}
	}
}

func TestAnAuthorityFollowsItsRequest(t *testing.T) {
	from := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for lifetime, want := range map[time.Duration]time.Duration{0: pki.AuthorityLifetime, time.Hour: time.Hour} {
		a, err := pki.NewAuthorityFrom(pki.AuthorityRequest{Name: "routes", NotBefore: from, Lifetime: lifetime})
		if err != nil {
			t.Fatal(err)
		}
		if c := a.Certificate(); !c.NotBefore.Equal(from) || !c.NotAfter.Equal(from.Add(want)) {
			t.Errorf("lifetime %v: valid from %v to %v", lifetime, c.NotBefore, c.NotAfter)
		}
	}
	for _, r := range []pki.AuthorityRequest{{}, {Name: "routes", Algorithm: "rsa"}} {
		if _, err := pki.NewAuthorityFrom(r); !errors.Is(err, pki.ErrRequest) {
			t.Errorf("%+v: %v, want ErrRequest", r, err)
		}
	}
}
