package rehearsal

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/pki"
)

const (
	audience     = "bus"                 // by which the issuer knows the cluster
	person       = "alice@example.com"   // whom an administrator adds
	member       = "bob@example.com"     // whose group has a role
	stranger     = "mallory@example.com" // neither
	group        = "traders"
	tokenTime    = time.Hour
	issuerKey    = "rehearsal"
	headerLimit  = 5 * time.Second
	disableLimit = 10 * time.Second // until all nodes know that a user is disabled
)

// issuer is the company's OpenID Connect issuer. It runs here, and serves the hosts.
type issuer struct {
	workload.Group
	url       string
	authority *pki.Authority // the company's; the hosts must trust it
	key       *ecdsa.PrivateKey
	http      *http.Server
}

// Name implements workload.Workload.
func (*issuer) Name() string { return "an OpenID Connect issuer" }

// Setup implements workload.Workload.
func (i *issuer) Setup(ctx context.Context, e *workload.Env) error {
	var err error
	if i.authority, err = pki.NewAuthority("company"); err != nil {
		return err
	}
	if i.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return fmt.Errorf("create the issuer's key: %w", err)
	}
	own, err := addressTowards(ctx, e.Cluster.(hosts).Address("n1")) // open has checked the type
	if err != nil {
		return err
	}
	pair, err := i.authority.Issue(pki.Request{Name: "issuer", Hosts: []string{own}, Usage: pki.Server})
	if err != nil {
		return err
	}
	cert, err := pair.TLS()
	if err != nil {
		return err
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(own, "0"))
	if err != nil {
		return fmt.Errorf("start the issuer: %w", err)
	}
	i.url = "https://" + l.Addr().String()
	s := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: i.key.Public(), KeyID: issuerKey,
		Algorithm: oidc.ES256}}}
	s.SetIssuer(i.url)
	i.http = &http.Server{Handler: s, ReadHeaderTimeout: headerLimit}
	go func() {
		_ = i.http.Serve(tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}}))
	}()
	return nil
}

// Close implements workload.Workload.
func (i *issuer) Close() {
	if i.http != nil {
		_ = i.http.Close() // nothing is left to release
	}
}

// addressTowards returns the address of this machine that a host can reach.
func addressTowards(ctx context.Context, host string) (string, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "udp", net.JoinHostPort(host, "9")) // sends nothing
	if err != nil {
		return "", fmt.Errorf("find the address for the issuer: %w", err)
	}
	own, _, err := net.SplitHostPort(conn.LocalAddr().String())
	return own, errors.Join(err, conn.Close())
}

// token is what the issuer gives to a person who has logged in.
func (i *issuer) token(email string) (string, error) {
	groups := []string{}
	if email == member {
		groups = append(groups, group)
	}
	claims, err := json.Marshal(map[string]any{"iss": i.url, "aud": audience, "sub": email, "email": email,
		"email_verified": true, "groups": groups, "exp": time.Now().Add(tokenTime).Unix()})
	if err != nil {
		return "", fmt.Errorf("make a token: %w", err)
	}
	return oidctest.SignIDToken(i.key, issuerKey, oidc.ES256, string(claims)), nil
}

// trust makes a host trust the company's certificates, as an administrator of the company does.
func (w *workstation) trust(ctx context.Context, id cluster.NodeID) error {
	_, err := w.hosts.Run(ctx, id, "mkdir -p /etc/ssl/certs\ncat > /etc/ssl/certs/company.pem <<'END'\n"+
		string(w.issuer.authority.PEM())+"END\nchmod 644 /etc/ssl/certs/company.pem")
	return err
}

// signOn is the chapter about single sign-on. The settings are in force since the last host was
// replaced.
func (w *workstation) signOn() []engine.Step {
	const user = "alice-by-token"
	try := func(email string, wanted bool) engine.Step {
		return w.onEachHost("token", func(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
			token, err := w.issuer.token(email)
			if err != nil {
				return err
			}
			var last error
			err = r.Until(ctx, disableLimit, "answer of "+string(id), func(ctx context.Context) bool {
				last = logInWith(ctx, r, id, token)
				return wanted && last == nil || !wanted && errors.Is(last, wire.ErrRefused)
			})
			if ctx.Err() != nil {
				return err
			}
			measure(r, "token", id, fmt.Sprintf("%s logs in: %t", email, last == nil),
				fmt.Sprintf("%s logs in: %t", email, wanted))
			return nil
		})
	}
	return []engine.Step{
		w.run("user add for single sign-on", func(ctx context.Context) (int, error) {
			exit, err := w.command(ctx, w.first(), "key", "sso", person)
			if err != nil || exit != 0 {
				return exit, err
			}
			return w.admin(ctx, "n1", "user", "add", user, "--role", "member", "--nkey", lastLine(w.output))
		}),
		try(person, true), try(member, true), try(stranger, false),
		w.run("user disable for single sign-on", func(ctx context.Context) (int, error) {
			return w.admin(ctx, "n2", "user", "disable", user)
		}),
		try(person, false),
	}
}

// logInWith logs in with a token in the place of a key.
func logInWith(ctx context.Context, r *engine.Run, id cluster.NodeID, token string) error {
	c, err := wire.Dial(ctx, r.Node(id), 0)
	if err != nil {
		return err
	}
	if err = c.Encrypt(ctx, r.Env); err == nil {
		err = c.Login(wire.Credentials{Token: token, Name: "rehearsal"})
	}
	return errors.Join(err, c.Close())
}
