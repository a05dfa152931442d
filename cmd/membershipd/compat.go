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

// fillServeFromEnv is fillFromEnv for flags of which two set the same: either of them on the command
// line wins over the variables of both.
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

// clientTLSFlags belong to the other commands. Their variables may be set for serve too.
var clientTLSFlags = []string{"ca", "cert", "key"}

// warnOfClientVariables names the variables that could be mistaken for settings of the node's TLS.
func warnOfClientVariables(log *slog.Logger, getenv func(string) string) {
	for _, flag := range clientTLSFlags {
		if getenv(variableOf(flag)) != "" {
			log.Warn(fmt.Sprintf("%s is for the other commands and has no effect on this node, which reads %s",
				variableOf(flag), variableOf("tls-"+flag)))
		}
	}
}
