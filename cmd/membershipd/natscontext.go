//go:build !wasip1

package main

import (
	"cmp"
	"errors"

	"github.com/nats-io/jsm.go/natscontext"
	"github.com/nats-io/nats.go"
)

// resolve returns the server URL, JetStream domain and connection options, combining the flags with a saved
// context as the nats CLI does. The CLI's selected context is used only if no server URL is given, so that its
// credentials are not sent to other servers.
func (l natsLogin) resolve(getenv func(string) string) (url, domain string, _ []nats.Option, _ error) {
	if l.url == "" {
		l.context = cmp.Or(l.context, natscontext.SelectedContext())
		if l.context == "" {
			return "", "", nil, errNoNATS
		}
	}
	password, token := getenv("NATS_PASSWORD"), getenv("NATS_TOKEN")
	overrides := []natscontext.Option{natscontext.WithServerURL(l.url), natscontext.WithCreds(l.creds),
		natscontext.WithNKey(l.nkey), natscontext.WithUser(l.user), natscontext.WithPassword(password),
		natscontext.WithToken(token), natscontext.WithCA(l.ca), natscontext.WithCertificate(l.cert),
		natscontext.WithKey(l.key), natscontext.WithInboxPrefix(l.inbox),
		natscontext.WithSocksProxy(getenv("NATS_SOCKS_PROXY"))}
	if l.tlsFirst {
		overrides = append(overrides, natscontext.WithTLSHandshakeFirst())
	}
	c, err := natscontext.New(l.context, l.context != "", overrides...)
	if err != nil {
		return "", "", nil, err
	}
	if c.JSAPIPrefix() != "" {
		return "", "", nil, errors.New("the context imports JetStream: log in to the account that has the streams")
	}
	options, err := c.NATSOptions()
	if c.User() != "" && c.Password() == "" && c.Token() == "" { // the nats CLI treats a lone user as a token
		options = append(options, nats.Token(c.User()))
	}
	return c.ServerURL(), c.JSDomain(), options, err
}
