//go:build !wasip1

package main

import (
	"cmp"
	"errors"

	"github.com/nats-io/jsm.go/natscontext"
	"github.com/nats-io/nats.go"
)

// resolve completes the login as the nats command does. The selected context counts only if no server
// is named: its password is for its own servers.
func (l natsLogin) resolve(getenv func(string) string) (url, domain string, _ []nats.Option, _ error) {
	if l.url == "" {
		if l.context = cmp.Or(l.context, natscontext.SelectedContext()); l.context == "" {
			return "", "", nil, errNoNATS
		}
	}
	password, token := getenv("NATS_PASSWORD"), getenv("NATS_TOKEN")
	with := []natscontext.Option{natscontext.WithServerURL(l.url), natscontext.WithCreds(l.creds),
		natscontext.WithNKey(l.nkey), natscontext.WithUser(l.user), natscontext.WithPassword(password),
		natscontext.WithToken(token), natscontext.WithCA(l.ca), natscontext.WithCertificate(l.cert),
		natscontext.WithKey(l.key), natscontext.WithInboxPrefix(l.inbox),
		natscontext.WithSocksProxy(getenv("NATS_SOCKS_PROXY"))}
	if l.tlsFirst {
		with = append(with, natscontext.WithTLSHandshakeFirst())
	}
	c, err := natscontext.New(l.context, l.context != "", with...)
	if err != nil {
		return "", "", nil, err
	}
	if c.JSAPIPrefix() != "" {
		return "", "", nil, errors.New("the context imports JetStream: log in to the account that has the streams")
	}
	options, err := c.NATSOptions()
	if c.User() != "" && c.Password() == "" && c.Token() == "" { // the nats command takes it for a token
		options = append(options, nats.Token(c.User()))
	}
	return c.ServerURL(), c.JSDomain(), options, err
}
