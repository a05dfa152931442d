//go:build !wasip1

package checkup

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/nats-io/jsm.go/natscontext"
	"github.com/nats-io/nats.go"
)

// Login says how to connect. The names are those of the contexts of the nats command.
type Login struct {
	URL      string `json:"url"` // or several, with commas between them
	User     string `json:"user"`
	Password string `json:"password"`
	Token    string `json:"token"`
	Creds    string `json:"creds"`
	Nkey     string `json:"nkey"` // a file with the seed
	CA       string `json:"ca"`
	Cert     string `json:"cert"`
	Key      string `json:"key"`
	TLSFirst bool   `json:"tls_first"`

	InboxPrefix string `json:"inbox_prefix,omitempty"`
	JSDomain    string `json:"jetstream_domain,omitempty"`
	JSAPIPrefix string `json:"jetstream_api_prefix,omitempty"` // of an imported API; JSDomain overrides it
	SocksProxy  string `json:"socks_proxy,omitempty"`

	jwt, seed string // of a user, from a context
}

func (l Login) api() string {
	if l.JSDomain != "" {
		return "$JS." + l.JSDomain + ".API"
	}
	return strings.TrimSuffix(l.JSAPIPrefix, ".")
}

// ReadContext reads a context that was saved by the nats command, or the selected one if name is
// "". If none is selected, the Login is empty.
func ReadContext(name string) (l Login, err error) {
	if name = cmp.Or(name, natscontext.SelectedContext()); name == "" {
		return l, nil
	}
	c, err := natscontext.New(name, true)
	if err != nil {
		return l, fmt.Errorf("read the context %s: %w", name, err)
	}
	l = Login{
		URL: c.ServerURL(), User: c.User(), Password: c.Password(), Token: c.Token(), Creds: c.Creds(), Nkey: c.NKey(),
		CA: c.CA(), Cert: c.Certificate(), Key: c.Key(), TLSFirst: c.TLSHandshakeFirst(),
		jwt: c.UserJWT(), seed: c.UserSeed(),
		InboxPrefix: c.InboxPrefix(), JSDomain: c.JSDomain(), JSAPIPrefix: c.JSAPIPrefix(), SocksProxy: c.SocksProxy(),
	}
	return l, nil
}

// Or returns l with what it leaves open taken from other. A login is taken whole: a user of the one
// never goes with the password of the other.
func (l Login) Or(other Login) Login {
	if l.User == "" && l.Token == "" && l.Creds == "" && l.Nkey == "" {
		l.User, l.Password, l.Token, l.Creds, l.Nkey = other.User, other.Password, other.Token, other.Creds, other.Nkey
		l.jwt, l.seed = cmp.Or(l.jwt, other.jwt), cmp.Or(l.seed, other.seed)
	}
	l.InboxPrefix, l.SocksProxy = cmp.Or(l.InboxPrefix, other.InboxPrefix), cmp.Or(l.SocksProxy, other.SocksProxy)
	if l.api() == "" {
		l.JSDomain, l.JSAPIPrefix = other.JSDomain, other.JSAPIPrefix
	}
	if l.Cert == "" {
		l.Cert, l.Key = other.Cert, other.Key
	}
	l.URL, l.CA, l.TLSFirst = cmp.Or(l.URL, other.URL), cmp.Or(l.CA, other.CA), l.TLSFirst || other.TLSFirst
	return l
}

// TLS returns the settings for HTTPS monitoring ports.
func (l Login) TLS() (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if l.CA != "" {
		pem, err := os.ReadFile(l.CA)
		if err != nil {
			return nil, fmt.Errorf("read the CA certificates: %w", err)
		}
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("read the CA certificates: %s contains no certificate", l.CA)
		}
	}
	if l.Cert != "" {
		pair, err := tls.LoadX509KeyPair(l.Cert, l.Key)
		if err != nil {
			return nil, fmt.Errorf("read the client certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// Connect connects once, and never again if the connection breaks.
func Connect(l Login, timeout time.Duration) (Connection, error) {
	if strings.ContainsAny(l.api(), "*> \t\r\n") || strings.Contains(l.JSDomain, ".") {
		return Connection{},
			fmt.Errorf("%q is not a valid JetStream domain or API prefix", cmp.Or(l.JSDomain, l.JSAPIPrefix))
	}
	options := []nats.Option{nats.Name("chaos check"), nats.Timeout(timeout), nats.NoReconnect()}
	if l.CA != "" || l.Cert != "" {
		c, err := l.TLS()
		if err != nil {
			return Connection{}, err
		}
		options = append(options, nats.Secure(c))
	}
	if l.TLSFirst {
		options = append(options, nats.TLSHandshakeFirst())
	}
	login, err := l.options()
	if err != nil {
		return Connection{}, fmt.Errorf("read the credentials: %w", err)
	}
	link := newWatchdog()
	nc, err := nats.Connect(l.URL, append(append(options, login...), link.attach)...)
	if err != nil {
		advice := ""
		switch {
		case errors.Is(err, nats.ErrAuthorization):
			advice = "; log in with --creds, --nkey or --user"
		case errors.Is(err, io.EOF) && !l.TLSFirst:
			advice = "; a server with handshake_first needs --tlsfirst"
		case errors.Is(err, nats.ErrNoServers):
			advice = "; is it the client port of a running server?"
		}
		return Connection{}, fmt.Errorf("connect to %s: %w%s", redact(l.URL), err, advice)
	}
	return Connection{nc, timeout, l.api(), link}, nil
}

// options log in as the nats command does, which also takes references to secrets.
func (l Login) options() ([]nats.Option, error) {
	with := []natscontext.Option{natscontext.WithSocksProxy(l.SocksProxy), natscontext.WithInboxPrefix(l.InboxPrefix)}
	switch {
	case l.Creds != "":
		with = append(with, natscontext.WithCreds(l.Creds))
	case l.Nkey != "":
		with = append(with, natscontext.WithNKey(l.Nkey))
	case l.User != "" && l.Password == "": // the nats command takes it for a token; the server picks what it needs
		with = append(with, natscontext.WithUser(l.User), natscontext.WithToken(cmp.Or(l.Token, l.User)))
	case l.User != "":
		with = append(with, natscontext.WithUser(l.User), natscontext.WithPassword(l.Password))
	default:
		with = append(with, natscontext.WithToken(l.Token), natscontext.WithUserJWT(l.jwt), natscontext.WithUserSeed(l.seed))
	}
	c, err := natscontext.New("", false, with...)
	if err != nil {
		return nil, err
	}
	return c.NATSOptions()
}
