package pki_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/pki"
)

func authority(t *testing.T, name string) *pki.Authority {
	t.Helper()
	ca, err := pki.NewAuthority(name)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func issue(t *testing.T, a *pki.Authority, r pki.Request) pki.Pair {
	t.Helper()
	p, err := a.Issue(r)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// shake makes a mutual handshake, and returns the error of each side.
func shake(t *testing.T, server, client pki.Pair, serverTrusts, clientTrusts *x509.CertPool,
	host string) (serverErr, clientErr error) {
	t.Helper()
	sc, err := server.TLS()
	if err != nil {
		t.Fatal(err)
	}
	cc, err := client.TLS()
	if err != nil {
		t.Fatal(err)
	}
	a, b := connected(t) // a pipe has no buffer: two sides that both send an alert would wait for each other
	s := tls.Server(a, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{sc},
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: serverTrusts})
	c := tls.Client(b, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cc},
		RootCAs: clientTrusts, ServerName: host})
	done := make(chan error, 1)
	go func() { done <- s.HandshakeContext(t.Context()) }()
	clientErr = c.HandshakeContext(t.Context())
	serverErr = <-done
	_, _ = a.Close(), b.Close()
	return serverErr, clientErr
}

const bound = 2 * time.Minute // far above what a handshake takes on a loaded machine

func connected(t *testing.T) (a, b net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // one connection is enough
	if b, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if a, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []net.Conn{a, b} {
		if err := c.SetDeadline(time.Now().Add(bound)); err != nil {
			t.Fatal(err)
		}
	}
	return a, b
}

func TestCertificates(t *testing.T) {
	routes, clients := authority(t, "routes"), authority(t, "clients")
	node := issue(t, routes, pki.Request{Name: "n1", Hosts: []string{"n1", "192.0.2.1"}})
	for name, c := range map[string]struct {
		server, client     pki.Pair
		host               string
		serverOK, clientOK bool
	}{
		"a node, by name":               {node, node, "n1", true, true},
		"a node, by address":            {node, node, "192.0.2.1", true, true},
		"a node with another's address": {node, node, "192.0.2.9", false, false},
		"a client's certificate on a route": {node, issue(t, clients, pki.Request{Name: "user", Usage: pki.Client}), "n1",
			false, true},
		"a server's certificate for a client": {node, issue(t, routes, pki.Request{Name: "n2", Hosts: []string{"n2"},
			Usage: pki.Server}), "n1", false, true},
		"an expired certificate": {issue(t, routes, pki.Request{Name: "n1", Hosts: []string{"n1"}, Lifetime: -time.Hour}),
			node, "n1", false, false},
	} {
		s, c2 := shake(t, c.server, c.client, routes.Pool(), routes.Pool(), c.host)
		if (s == nil) != c.serverOK || (c2 == nil) != c.clientOK {
			t.Errorf("%s: the server got %v, want success: %t; the client got %v, want success: %t", name, s, c.serverOK, c2,
				c.clientOK)
		}
	}
}

func TestChangeOfAuthority(t *testing.T) {
	before, after := authority(t, "2026"), authority(t, "2027")
	both, err := pki.Pool(pki.Bundle(before, after))
	if err != nil {
		t.Fatal(err)
	}
	a := issue(t, before, pki.Request{Name: "n1", Hosts: []string{"n1"}})
	b := issue(t, after, pki.Request{Name: "n1", Hosts: []string{"n1"}})
	if s, c := shake(t, a, b, both, both, "n1"); s != nil || c != nil {
		t.Errorf("with both authorities: got %v and %v, want no error", s, c)
	}
	if s, _ := shake(t, b, a, after.Pool(), both, "n1"); s == nil {
		t.Error("a certificate of the old authority is accepted, although only the new one is trusted")
	}
}

func TestAuthorityAsPEM(t *testing.T) {
	ca := authority(t, "ca")
	key, err := ca.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := pki.ParseAuthority(ca.PEM(), key); err != nil || !bytes.Equal(again.PEM(), ca.PEM()) {
		t.Errorf("the authority changed when it was written and read: %v", err)
	}
	leaf := issue(t, ca, pki.Request{Name: "n1", Hosts: []string{"n1"}})
	if _, err := pki.ParseAuthority(leaf.Cert, leaf.Key); !errors.Is(err, pki.ErrRequest) {
		t.Errorf("a node's certificate as an authority: got %v, want %v", err, pki.ErrRequest)
	}
}

func TestWriteFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	for _, content := range []string{"old", "new"} {
		if err := pki.WriteFile(path, []byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "new" {
		t.Errorf("the file has %q (%v), want new", b, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("the file has the mode %v (%v), want 0600", info.Mode(), err)
	}
	if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) != 1 {
		t.Errorf("the folder has %v (%v), want one file", files, err)
	}
	if err := pki.WriteFile(filepath.Join(path, "none"), nil); err == nil {
		t.Error("a file was written below another file")
	}
}

func TestRequestsThatAreRefused(t *testing.T) {
	ca := authority(t, "ca")
	for name, r := range map[string]pki.Request{"no name": {Hosts: []string{"n1"}}, "no host": {Name: "n1"}} {
		if _, err := ca.Issue(r); !errors.Is(err, pki.ErrRequest) {
			t.Errorf("%s: got %v, want %v", name, err, pki.ErrRequest)
		}
	}
	for name, b := range map[string]string{"nothing": "", "text": "hello\n",
		"a key": string(issue(t, ca, pki.Request{Name: "n", Usage: pki.Client}).Key)} {
		if _, err := pki.Pool([]byte(b)); !errors.Is(err, pki.ErrPEM) {
			t.Errorf("a pool of %s: got %v, want %v", name, err, pki.ErrPEM)
		}
	}
	if _, err := pki.Parse([]byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")); err == nil ||
		errors.Is(err, pki.ErrPEM) {
		t.Errorf("a damaged certificate: got %v, want another error than %v", err, pki.ErrPEM)
	}
}

func FuzzParse(f *testing.F) {
	ca, err := pki.NewAuthority("ca")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(ca.PEM())
	f.Add(append(ca.PEM(), ca.PEM()...))
	f.Add([]byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		certs, err := pki.Parse(b)
		if (err == nil) != (len(certs) > 0) {
			t.Errorf("%d certificates, %v", len(certs), err)
		}
		if pool, err2 := pki.Pool(b); (err == nil) != (err2 == nil) || (err == nil) != (pool != nil) {
			t.Errorf("a pool: %v; the certificates: %v", err2, err)
		}
	})
}
