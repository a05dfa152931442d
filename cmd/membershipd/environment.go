package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd"
)

// environment holds the variables of the process.
type environment map[string]string

func parseEnvironment(environ []string) environment {
	env := environment{}
	for _, s := range environ {
		name, value, _ := strings.Cut(s, "=")
		env[name] = value
	}
	return env
}

func (e environment) get(name string) string { return e[name] }

// variableOf returns the variable that sets a flag: UNIBUS_DATA_DIR for --data-dir.
func variableOf(flag string) string {
	return membershipd.EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// knownVariables returns the variables that "serve" reads, one for each of its flags.
func knownVariables() []string {
	var known []string
	newServe(environment{}.get).Flags().VisitAll(func(f *pflag.Flag) { known = append(known, variableOf(f.Name)) })
	return slices.DeleteFunc(known, func(name string) bool { return name == variableOf("check") }) // no setting
}

// serviceLink matches what Kubernetes sets in every pod beside a service named "unibus".
var serviceLink = regexp.MustCompile(`_SERVICE_(HOST|PORT(_\w+)?)=|_PORT=\w+://|_PORT_\d+_(TCP|UDP|SCTP)(_\w+)?=`)

// ofHarness matches the variables of chaos, and those of this project's tests.
var ofHarness = regexp.MustCompile(`^UNIBUS_CHAOS_|_TEST(_|$)`)

// testClusterVariable is set by the test harness for its own nodes; see [membershipd.Config.TestCluster].
const testClusterVariable = "CHAOS_TEST_CLUSTER"

// check refuses variables with the daemon's prefix that no command reads: a misspelt setting would
// silently have no effect.
func (e environment) check() error {
	// A shell often has those of the other commands.
	known := knownVariables()
	for _, flag := range append([]string{"server", "nkey-file", "yes", "json"}, clientTLSFlags...) {
		known = append(known, variableOf(flag))
	}
	for _, name := range slices.Sorted(maps.Keys(e)) {
		ofOthers := ofHarness.MatchString(name) || serviceLink.MatchString(name+"="+e[name])
		if !strings.HasPrefix(name, membershipd.EnvPrefix) || slices.Contains(known, name) || ofOthers {
			continue
		}
		nearest := slices.MinFunc(known, func(a, b string) int {
			return cmp.Compare(spelling.Distance(name, a), spelling.Distance(name, b))
		})
		return fmt.Errorf("unknown variable %s: did you mean %s? \"membershipd serve --help\" lists the settings", name,
			nearest)
	}
	return nil
}

// fillFromEnv sets each flag that the command line leaves out from its variable, if there is one.
func fillFromEnv(flags *pflag.FlagSet, getenv func(string) string) error {
	var err error
	flags.VisitAll(func(f *pflag.Flag) {
		name := variableOf(f.Name)
		value := getenv(name)
		if f.Changed || value == "" || f.Name == "help" || err != nil {
			return
		}
		if e := flags.Set(f.Name, value); e != nil {
			err = fmt.Errorf("the variable %s: %w", name, e)
		}
	})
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
