package pki_test

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/pki"
)

func TestAStoredAuthorityIssuesWithEachAlgorithm(t *testing.T) {
	first, err := pki.NewAuthority("routes")
	if err != nil {
		t.Fatal(err)
	}
	key, err := first.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := pki.ParseAuthority(first.PEM(), key)
	if err != nil {
		t.Fatal(err)
	}
	for algorithm, want := range map[pki.Algorithm]x509.PublicKeyAlgorithm{
		"": x509.ECDSA, pki.ECDSA: x509.ECDSA, pki.Ed25519: x509.Ed25519,
	} {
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
		if leaf.PublicKeyAlgorithm != want {
			t.Errorf("%q: the leaf's key is %v, want %v", algorithm, leaf.PublicKeyAlgorithm, want)
		}
		if valid := leaf.NotAfter.Sub(leaf.NotBefore); valid != 397*24*time.Hour {
			t.Errorf("%q: valid for %v, want 397 days", algorithm, valid)
		}
	}
	_, err = loaded.Issue(pki.Request{Name: "n1", Hosts: []string{"n1"}, Algorithm: "rsa"})
	if !errors.Is(err, pki.ErrRequest) {
		t.Errorf("an unknown algorithm: %v, want ErrRequest", err)
	}
}
