package tap

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// This file keeps TLS identities working although the tap terminates TLS: it chooses the server
// certificate that the application sees, and turns a client certificate into a login.
//
// The tap is a proxy between the user's application and the nodes.

// User is a user from the servers' configuration.
type User struct{ User, Password string }

// serverTLS returns the TLS configuration for the application's side. A Compose service trusts only
// the user's own certificates, so it always gets one if there is any. A program on the host dials a
// different name than in production and may trust only NATS_CA. It gets a user's certificate only
// if that is valid for the name and signed by a known CA, and otherwise the tap's certificate.
func (c *conn) serverTLS() *tls.Config {
	opts := c.tap.opts
	config := opts.TLS.Clone()
	if len(opts.Users) > 0 { // the servers use verify_and_map
		config.ClientAuth = tls.RequestClientCert
	}
	config.Certificates = nil // otherwise crypto/tls skips GetCertificate for a client that sends no server name
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		name := cmp.Or(hello.ServerName, opts.Host)
		isComposeService := c.externalAddrs
		i := slices.IndexFunc(opts.UserCerts, func(cert tls.Certificate) bool {
			_, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: opts.UserCAs})
			trusted := err == nil || isComposeService
			return trusted && cert.Leaf.VerifyHostname(name) == nil
		})
		if i >= 0 {
			return &opts.UserCerts[i], nil
		}
		if isComposeService && len(opts.UserCerts) > 0 { // no name matches, but the service trusts nothing else
			return &opts.UserCerts[0], nil
		}
		return &opts.TLS.Certificates[0], nil // the tap's certificate, signed by the test's CA
	}
	return config
}

// userOf maps a certificate to a user by email address, DNS name, URI or subject, as checkClientTLSCertSubject in
// nats-server does for verify_and_map. If nothing matches, it returns a made-up user, which the servers reject.
func userOf(cert *x509.Certificate, users []User) User {
	names := slices.Concat(cert.EmailAddresses, cert.DNSNames)
	for _, uri := range cert.URIs {
		names = append(names, uri.String())
	}
	for _, name := range append(names, cert.Subject.String()) {
		if i := slices.IndexFunc(users, func(u User) bool { return slices.Equal(rdns(u.User), rdns(name)) }); i >= 0 {
			return users[i]
		}
	}
	return User{User: "certificate " + cert.Subject.String()}
}

// rdns returns the sorted components of a distinguished name, for comparing names in any order.
func rdns(name string) []string {
	return slices.Sorted(strings.SplitSeq(strings.ReplaceAll(name, ", ", ","), ","))
}

// logInAs adds u's credentials to a CONNECT frame. The tap cannot present the client's certificate
// to the node, because it does not have the private key.
func logInAs(u User, f *frame) {
	var login map[string]json.RawMessage
	if json.Unmarshal([]byte(f.rest), &login) != nil || login == nil { // f.rest is the text after "CONNECT"
		return
	}
	login["user"], _ = json.Marshal(u.User)
	login["pass"], _ = json.Marshal(u.Password)
	text, _ := json.Marshal(login) // decoded from JSON above
	f.raw = fmt.Appendf(f.raw[:0], "CONNECT %s\r\n", text)
}
