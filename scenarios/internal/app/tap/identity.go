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

// User is one of the servers' configuration.
type User struct{ User, Password string }

// serverTLS shows the user's own certificate wherever the application can accept it. A service trusts no
// other. A program on the host dials another name than in production, and may trust only NATS_CA.
func (c *conn) serverTLS() *tls.Config {
	opts := c.tap.opts
	config := opts.TLS.Clone()
	if len(opts.Users) > 0 {
		config.ClientAuth = tls.RequestClientCert
	}
	config.Certificates = nil
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		name := cmp.Or(hello.ServerName, opts.Host)
		i := slices.IndexFunc(opts.Own, func(own tls.Certificate) bool {
			_, err := own.Leaf.Verify(x509.VerifyOptions{Roots: opts.OwnRoots})
			return (err == nil || c.fixed) && own.Leaf.VerifyHostname(name) == nil
		})
		if i >= 0 || c.fixed && len(opts.Own) > 0 {
			return &opts.Own[max(i, 0)], nil
		}
		return &opts.TLS.Certificates[0], nil
	}
	return config
}

// userOf maps a certificate as verify_and_map does: by an email address, a DNS name, a URI, or else its
// subject. The servers refuse one that matches no user.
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

// rdns returns the parts of a distinguished name, in one order.
func rdns(name string) []string {
	return slices.Sorted(strings.SplitSeq(strings.ReplaceAll(name, ", ", ","), ","))
}

// logInAs puts a user into a CONNECT. The tap cannot show the client's certificate to the node.
func logInAs(u User, f *frame) {
	var login map[string]json.RawMessage
	if json.Unmarshal([]byte(f.rest), &login) != nil || login == nil {
		return
	}
	login["user"], _ = json.Marshal(u.User)
	login["pass"], _ = json.Marshal(u.Password)
	text, _ := json.Marshal(login) // it was JSON
	f.raw = fmt.Appendf(f.raw[:0], "CONNECT %s\r\n", text)
}
