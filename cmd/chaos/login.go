package main

import (
	"cmp"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/sut/base/spelling"
)

// loginFlags holds the flags for connecting to a running cluster. They match the flags of the nats CLI.
type loginFlags struct {
	login   checkup.Login
	context string
	timeout time.Duration
}

func (f *loginFlags) addTo(fl *pflag.FlagSet) {
	fl.StringVar(&f.login.Creds, "creds", os.Getenv("NATS_CREDS"), "`file` with the user's credentials")
	fl.StringVar(&f.login.Nkey, "nkey", os.Getenv("NATS_NKEY"), "`file` with the user's nkey seed")
	fl.StringVar(&f.login.User, "user", os.Getenv("NATS_USER"), "user `name`; used as a token if there is no password")
	fl.StringVar(&f.login.CA, "tlsca", os.Getenv("NATS_CA"), "`file` with the CA certificates that verify the servers")
	fl.StringVar(&f.login.Cert, "tlscert", os.Getenv("NATS_CERT"), "`file` with the client's certificate")
	fl.StringVar(&f.login.Key, "tlskey", os.Getenv("NATS_KEY"), "`file` with the key of --tlscert")
	fl.BoolVar(&f.login.TLSFirst, "tlsfirst", false, "do the TLS handshake before the server's INFO")
	fl.StringVar(&f.context, "context", os.Getenv("NATS_CONTEXT"), "`name` of a nats CLI context")
	fl.StringVar(&f.login.JSDomain, "js-domain", "", "JetStream `domain` of the account's streams")
	fl.StringVar(&f.login.JSAPIPrefix, "js-api-prefix", "", "`subject` at which the JetStream API is imported")
	fl.StringVar(&f.login.InboxPrefix, "inbox-prefix", "", "`subject` prefix for reply inboxes")
	fl.Var(spelling.Flag(&f.timeout, 3*time.Second), "timeout", "timeout for a server's reply")
	fl.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(strings.Replace(name, "tls-", "tls", 1)) // both spellings are common
	})
}

func (f *loginFlags) connect(url string) (checkup.Connection, error) {
	login, err := f.resolveLogin(url)
	if err != nil {
		return checkup.Connection{}, err
	}
	return checkup.Connect(login, f.timeout)
}

// resolveLogin returns the login from the flags, filled in from the environment and from a nats CLI context. The CLI's
// selected context is used only if no server URL is given, so that its credentials are not sent to other servers.
func (f *loginFlags) resolveLogin(url string) (checkup.Login, error) {
	l := f.login
	l.URL = cmp.Or(url, os.Getenv("NATS_URL"))
	l.Password, l.Token = os.Getenv("NATS_PASSWORD"), os.Getenv("NATS_TOKEN")
	l.SocksProxy = os.Getenv("NATS_SOCKS_PROXY")
	if f.context != "" || l.URL == "" {
		saved, err := checkup.ReadContext(f.context)
		if err != nil {
			return l, err
		}
		l = l.Or(saved) // flags and environment variables take precedence
	}
	l.URL = cmp.Or(l.URL, "nats://127.0.0.1:4222")
	return l, nil
}
