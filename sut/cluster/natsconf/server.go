//go:build !wasm

package natsconf

import (
	"cmp"
	"errors"
	"flag"
	"io"

	"github.com/nats-io/nats-server/v2/server"
)

// This file checks a user's nats-server flags and configuration with the server's own code, without starting a server,
// so that mistakes are reported before a run begins.

// Release is the version of the linked nats-server, whose code parses and validates configurations.
const Release = "v" + server.VERSION

// parseFlags parses a command line with nats-server's flag definitions, without acting on any flag.
func parseFlags(args []string) (*flag.FlagSet, error) {
	processStateMu.Lock()
	defer processStateMu.Unlock()
	// ConfigureOptions overwrites the global FlagSnapshot, so restore it afterwards.
	defer func(old *server.Options) { server.FlagSnapshot = old }(server.FlagSnapshot)
	flags := flag.NewFlagSet("nats-server", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	if _, err := server.ConfigureOptions(flags, nil, nil, nil, nil); err != nil { // only defines the flags
		return nil, err
	}
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	_, _, err := server.ProcessCommandLineArgs(flags)
	return flags, err
}

// validationErrors returns the errors that would keep nats-server from starting with a configuration. It ignores
// warnings.
func validationErrors(content string) []error {
	o := &server.Options{NoLog: true, NoSigs: true}
	err := o.ProcessConfigString(content)
	// NewServer stores preloaded accounts in the resolver (Server.configureResolver). Use a resolver in memory, so
	// that it touches neither the user's directory nor an account server.
	if o.AccountResolver != nil {
		o.AccountResolver.Close()
		o.AccountResolver = &server.MemAccResolver{}
	}
	// The server returns its errors and warnings in one unexported type. If there are only warnings, Errors is empty.
	var configErr interface{ Errors() []error }
	if err != nil && !errors.As(err, &configErr) {
		return []error{err}
	}
	if err != nil && len(configErr.Errors()) > 0 {
		return configErr.Errors()
	}
	prepareForValidation(o)
	if _, err := server.NewServer(o); err != nil { // does not listen or dial until it is started
		return []error{err}
	}
	return nil
}

// prepareForValidation fills in the options that the harness gives every node, and removes the OCSP options, which
// would make server.NewServer contact other hosts.
func prepareForValidation(o *server.Options) {
	o.OCSPConfig, o.OCSPCacheConfig = nil, nil
	o.ServerName = cmp.Or(o.ServerName, "n1")
	o.Cluster.Name = cmp.Or(o.Cluster.Name, o.Gateway.Name, "chaos")
	if g := &o.Gateway; g.Name != "" || g.Port != 0 {
		g.Name = cmp.Or(g.Name, o.Cluster.Name)
		g.Port = cmp.Or(g.Port, server.RANDOM_PORT)
	}
	o.JetStream = true
}
