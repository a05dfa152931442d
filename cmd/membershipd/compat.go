package main

import (
	"fmt"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/membershipd"
)

const onDamage, onCorruption = "on-damage", "on-corruption"

// addFormerServeFlags adds the hidden flags that earlier releases had.
func addFormerServeFlags(fl *pflag.FlagSet, cfg *membershipd.Config) {
	fl.StringVar(&cfg.OnDamage, onDamage, "", "the former name of --"+onCorruption)
	fl.Lookup(onDamage).Hidden = true
}

// fillServeFromEnv is fillFromEnv for "serve", where --on-damage is an alias of --on-corruption. If either flag is
// on the command line, the environment variables of both are ignored.
func fillServeFromEnv(fl *pflag.FlagSet, getenv func(string) string) error {
	given := fl.Changed(onDamage) || fl.Changed(onCorruption)
	err := fillFromEnv(fl, func(name string) string {
		if given && (name == variableOf(onDamage) || name == variableOf(onCorruption)) {
			return ""
		}
		return getenv(name)
	})
	if err == nil && fl.Changed(onDamage) && fl.Changed(onCorruption) {
		return fmt.Errorf("--%s is the former name of --%s: give only one of them, or of their variables", onDamage,
			onCorruption)
	}
	return err
}

// clientTLSFlags are the TLS flags of the client commands. "serve" does not read their environment variables, but
// allows them to be set.
var clientTLSFlags = []string{"ca", "cert", "key"}

// warnAboutClientVariables logs a warning for each client TLS variable that is set, since an operator could
// mistake it for the node's TLS configuration.
func warnAboutClientVariables(log *slog.Logger, getenv func(string) string) {
	for _, flag := range clientTLSFlags {
		if getenv(variableOf(flag)) != "" {
			log.Warn(fmt.Sprintf("%s is for the other commands and has no effect on this node, which reads %s",
				variableOf(flag), variableOf("tls-"+flag)))
		}
	}
}
