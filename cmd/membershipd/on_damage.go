package main

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/membershipd"
)

const onDamage, onCorruption = "on-damage", "on-corruption"

// addOnDamageFlag adds the setting that release 0.1.0 told operators to store on their hosts as UNIBUS_ON_DAMAGE.
// "serve" derives its variables from its flags and refuses unknown ones, so without the flag such a host would not
// start.
func addOnDamageFlag(fl *pflag.FlagSet, cfg *membershipd.Config) {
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
