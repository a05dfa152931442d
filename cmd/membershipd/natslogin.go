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

var errNoNATS = errors.New("name the nats-server with --nats-server or --nats-context")

// natsLogin is how a command reaches plain nats-server.
type natsLogin struct {
	url, context, creds, nkey, user, ca, cert, key, inbox string
	tlsFirst                                              bool
}

// natsSetting is a flag of the nats command, with its variable.
type natsSetting struct {
	value                 *string
	flag, variable, usage string
}

func (l *natsLogin) settings() []natsSetting {
	return []natsSetting{
		{&l.url, "server", "NATS_URL", "`URL`s of nats-server, with commas between them"},
		{&l.context, "context", "NATS_CONTEXT", "saved context of the nats command, by `name`"},
		{&l.creds, "creds", "NATS_CREDS", "`file` with the user's credentials"},
		{&l.nkey, "nkey", "NATS_NKEY", "`file` with the user's nkey seed"},
		{&l.user, "user", "NATS_USER", "user `name`; the password is in NATS_PASSWORD, a token in NATS_TOKEN"},
		{&l.ca, "tlsca", "NATS_CA", "`file` with the authorities of the servers' certificates"},
		{&l.cert, "tlscert", "NATS_CERT", "`file` with the client's certificate"},
		{&l.key, "tlskey", "NATS_KEY", "`file` with the key of --nats-tlscert"},
		{&l.inbox, "inbox-prefix", "NATS_INBOX_PREFIX", "`subject` below which the user may receive answers"},
	}
}

func (l *natsLogin) flags(fl *pflag.FlagSet) {
	for _, s := range l.settings() {
		fl.StringVar(s.value, "nats-"+s.flag, "", s.usage+" ("+s.variable+")")
	}
	fl.BoolVar(&l.tlsFirst, "nats-tlsfirst", false, "begin TLS before the server's greeting")
}

// dial does not wrap the errors of the connection: their hints would name the flags for membershipd.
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
	nc, err := nats.Connect(url, append(options, nats.Name("membershipd move"), nats.MaxReconnects(-1),
		nats.ReconnectWait(client.ReconnectWait), nats.ReconnectBufSize(-1), nats.PingInterval(requestTimeout))...)
	if err != nil {
		return nil, failed(fmt.Errorf("connect to nats-server: %s; see the flags --nats-*", err.Error()))
	}
	if err := checkDomain(ctx, nc, domain); err != nil {
		nc.Close()
		return nil, failed(err)
	}
	return control.Adopt(nc), nil
}

// checkDomain keeps a move away from the streams of another domain than the context names.
func checkDomain(ctx context.Context, nc *nats.Conn, domain string) error {
	js, err := jetstream.New(nc)
	if err != nil || domain == "" {
		return err
	}
	if info, err := js.AccountInfo(ctx); err != nil || info.Domain != domain {
		return errors.Join(fmt.Errorf("the context names the JetStream domain %q: connect to a server of it", domain), err)
	}
	return nil
}
