//go:build !wasm

package natsconf

import (
	"cmp"
	"errors"
	"flag"
	"io"

	"github.com/nats-io/nats-server/v2/server"
)

// Release is the version of nats-server whose code reads and checks configurations here.
const Release = "v" + server.VERSION

// parseFlags reads a command line with nats-server's own flags, and acts on none of them.
func parseFlags(args []string) (*flag.FlagSet, error) {
	globals.Lock()
	defer globals.Unlock()
	defer func(old *server.Options) { server.FlagSnapshot = old }(server.FlagSnapshot)
	flags := flag.NewFlagSet("nats-server", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	if _, err := server.ConfigureOptions(flags, nil, nil, nil, nil); err != nil { // only defines them
		return nil, err
	}
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	_, _, err := server.ProcessCommandLineArgs(flags)
	return flags, err
}

// refusals returns why nats-server would not start with a configuration. Its warnings do not count.
func refusals(content string) []error {
	o := &server.Options{NoLog: true, NoSigs: true}
	err := o.ProcessConfigString(content)
	if o.AccountResolver != nil {
		o.AccountResolver.Close()
		o.AccountResolver = &server.MemAccResolver{}
	}
	var all interface{ Errors() []error }
	if err != nil && !errors.As(err, &all) {
		return []error{err}
	} else if err != nil && len(all.Errors()) > 0 {
		return all.Errors()
	}
	complete(o)
	if _, err := server.NewServer(o); err != nil { // it listens and dials only once it is started
		return []error{err}
	}
	return nil
}

// complete adds what every node gets from the test, and removes what makes a new server ask others.
func complete(o *server.Options) {
	o.OCSPConfig, o.OCSPCacheConfig = nil, nil
	o.ServerName, o.Cluster.Name = cmp.Or(o.ServerName, "n1"), cmp.Or(o.Cluster.Name, o.Gateway.Name, "chaos")
	if g := &o.Gateway; g.Name != "" || g.Port != 0 {
		g.Name, g.Port = cmp.Or(g.Name, o.Cluster.Name), cmp.Or(g.Port, server.RANDOM_PORT)
	}
	o.JetStream = true
}
