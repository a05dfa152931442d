package natsconf

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/cluster"
)

// unset is the parser's message for a variable that neither the file nor the environment has.
var unset = regexp.MustCompile(`variable reference for '([^']+)' on line \d+ can not be found`)

// A placeholder is the name of its variable between these.
const placeholderStart, placeholderEnd = "unset-variable-", "-end"

// maxUnset bounds the placeholders: each costs a pass of the parser.
const maxUnset = 100

// globals guards what nats-server's code takes from the process: its environment and its flags.
var globals sync.Mutex

// parseWith parses a file with further environment variables. A variable that is not set becomes a
// placeholder: only the servers' hosts may have it, and often it is in a setting that the test
// replaces, as in 'server_name: $HOSTNAME'.
func parseWith(path string, env map[string]string) (tokens map[string]any, err error) {
	globals.Lock()
	defer globals.Unlock()
	for name, value := range env {
		defer setenv(name, value)()
	}
	for range maxUnset {
		tokens, err = conf.ParseFileWithChecks(path)
		found := unset.FindStringSubmatch(fmt.Sprint(err))
		if found == nil {
			break
		}
		defer setenv(found[1], placeholderStart+found[1]+placeholderEnd)()
	}
	return tokens, err
}

var reference = regexp.MustCompile(`\$\{\w+\}`)

// expanded returns the source with this process's variable for each ${NAME} in Env and Args.
func (s Source) expanded() Source {
	globals.Lock()
	defer globals.Unlock()
	value := func(ref string) string {
		name := strings.Trim(ref, "${}")
		if value, ok := os.LookupEnv(name); ok {
			return value
		}
		return placeholderStart + name + placeholderEnd
	}
	s.Env, s.Args = maps.Clone(s.Env), slices.Clone(s.Args)
	for name, word := range s.Env {
		s.Env[name] = reference.ReplaceAllStringFunc(word, value)
	}
	for i, word := range s.Args {
		s.Args[i] = reference.ReplaceAllStringFunc(word, value)
	}
	return s
}

// setenv ignores a name that no variable can have: the parser reports a reference to it.
func setenv(name, value string) (undo func()) {
	old, had := os.LookupEnv(name)
	_ = os.Setenv(name, value)
	if had {
		return func() { _ = os.Setenv(name, old) }
	}
	return func() { _ = os.Unsetenv(name) }
}

// CheckVariables returns an error if settings that [Read] has returned lack the value of a variable.
// Read checks all but those of gateways and leaf links, which only some topologies use.
func CheckVariables(settings cluster.Settings) error {
	if name := unsetIn(settings); name != "" {
		return fmt.Errorf("$%s is not set: the configuration needs it, so export it first", name)
	}
	return nil
}

// unsetIn returns the variable of the first placeholder in a value, or "".
func unsetIn(v any) string {
	_, rest, _ := strings.Cut(fmt.Sprint(v), placeholderStart)
	name, _, _ := strings.Cut(rest, placeholderEnd)
	return name
}
