package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file connects "membershipd move" to the plain nats-server cluster that it copies streams from or to. The flags
// and environment variables follow the nats CLI. A flag overrides its variable.

var errNoNATS = errors.New("name the nats-server with --nats-server or --nats-context")

// natsLogin holds the flags for connecting to a plain nats-server.
type natsLogin struct {
	url, context, creds, nkey, user, ca, cert, key, inbox string
	tlsFirst                                              bool
}

// natsFlag describes a flag of the nats CLI and its environment variable. Here the flag has the prefix "nats-".
type natsFlag struct {
	value                 *string
	flag, variable, usage string
}

func (l *natsLogin) settings() []natsFlag {
	return []natsFlag{
		{&l.url, "server", "NATS_URL", "`URL`s of nats-server, comma separated"},
		{&l.context, "context", "NATS_CONTEXT", "`name` of a nats CLI context"},
		{&l.creds, "creds", "NATS_CREDS", "`file` with the user's credentials"},
		{&l.nkey, "nkey", "NATS_NKEY", "`file` with the user's nkey seed"},
		{&l.user, "user", "NATS_USER", "user `name`; the password is in NATS_PASSWORD, a token in NATS_TOKEN"},
		{&l.ca, "tlsca", "NATS_CA", "`file` with the CA certificates that verify the servers"},
		{&l.cert, "tlscert", "NATS_CERT", "`file` with the client's certificate"},
		{&l.key, "tlskey", "NATS_KEY", "`file` with the key of --nats-tlscert"},
		{&l.inbox, "inbox-prefix", "NATS_INBOX_PREFIX", "`subject` prefix for reply inboxes"},
	}
}

func (l *natsLogin) flags(fl *pflag.FlagSet) {
	for _, s := range l.settings() {
		fl.StringVar(s.value, "nats-"+s.flag, "", s.usage+" ("+s.variable+")")
	}
	fl.BoolVar(&l.tlsFirst, "nats-tlsfirst", false, "do the TLS handshake before the server's INFO")
}

// dial connects to nats-server. It does not wrap connection errors: hintFor, which adds advice to errors that it
// recognizes, would then suggest the flags for connecting to membershipd.
func (l *natsLogin) dial(ctx context.Context, getenv func(string) string) (*control.Client, error) {
	for _, s := range l.settings() {
		if *s.value == "" {
			*s.value = getenv(s.variable)
		}
	}
	url, domain, options, err := l.resolve(getenv)
	if err != nil {
		return nil, err
	}
	// Reconnect forever, but without a reconnect buffer: a request during an outage fails instead of being sent later.
	nc, err := nats.Connect(url, append(options, nats.Name("membershipd move"), nats.MaxReconnects(-1),
		nats.ReconnectWait(client.ReconnectWait), nats.ReconnectBufSize(-1), nats.PingInterval(requestTimeout))...)
	if err != nil {
		return nil, failed(fmt.Errorf("connect to nats-server: %s; see the flags --nats-*", err.Error()))
	}
	if err := checkDomain(ctx, nc, domain); err != nil {
		nc.Close()
		return nil, failed(err)
	}
	// With the adopted connection, a request that the user may not send fails at once instead of timing out.
	return control.Adopt(nc), nil
}

// checkDomain returns an error unless the connected server is in the given JetStream domain. Without this check, a
// move would act on the streams of a different domain than the context names. An empty domain matches any server.
func checkDomain(ctx context.Context, nc *nats.Conn, domain string) error {
	js, err := jetstream.New(nc)
	if err != nil || domain == "" {
		return err
	}
	if info, err := js.AccountInfo(ctx); err != nil || info.Domain != domain {
		return errors.Join(fmt.Errorf("the context names JetStream domain %q: connect to a server in it", domain), err)
	}
	return nil
}
