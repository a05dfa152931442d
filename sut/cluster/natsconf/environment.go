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

// This file resolves the variables in a configuration. nats-server's parser reads them from the process
// environment, and fails at the first one that is not set. But a variable may exist only on the user's hosts, and
// is often used in a setting that the harness replaces anyway, as in 'server_name: $HOSTNAME'. An unset variable
// therefore gets a placeholder value, which is an error only if it ends up in a setting that a node needs.

// unsetVariableError matches the parser's error for a variable that is neither in the file nor in the environment.
var unsetVariableError = regexp.MustCompile(`variable reference for '([^']+)' on line \d+ can not be found`)

// The placeholder for an unset variable is the variable's name between these two strings.
const placeholderStart, placeholderEnd = "unset-variable-", "-end"

// maxUnset limits the number of placeholders, because each one costs another pass of the parser.
const maxUnset = 100

// processStateMu guards the process-wide state that nats-server's code uses: the environment and
// server.FlagSnapshot.
var processStateMu sync.Mutex

// parseWithEnv parses a file with env temporarily added to the environment, and with a placeholder for each unset
// variable.
func parseWithEnv(path string, env map[string]string) (tokens map[string]any, err error) {
	processStateMu.Lock()
	defer processStateMu.Unlock()
	for name, value := range env {
		defer setenv(name, value)()
	}
	for range maxUnset {
		tokens, err = conf.ParseFileWithChecks(path)
		found := unsetVariableError.FindStringSubmatch(fmt.Sprint(err))
		if found == nil {
			break
		}
		// The variable stays set for the following passes, until this function returns.
		defer setenv(found[1], placeholderStart+found[1]+placeholderEnd)()
	}
	return tokens, err
}

// variableReference matches ${NAME}.
var variableReference = regexp.MustCompile(`\$\{\w+\}`)

// withExpandedEnv returns a copy of s, which describes how the user starts a server. Each ${NAME} in its environment
// and arguments is replaced by the variable's value in this process, or by a placeholder if the variable is not set.
func (s Source) withExpandedEnv() Source {
	processStateMu.Lock()
	defer processStateMu.Unlock()
	value := func(ref string) string {
		name := strings.Trim(ref, "${}")
		if value, ok := os.LookupEnv(name); ok {
			return value
		}
		return placeholderStart + name + placeholderEnd
	}
	s.Env, s.Args = maps.Clone(s.Env), slices.Clone(s.Args)
	for name, word := range s.Env {
		s.Env[name] = variableReference.ReplaceAllStringFunc(word, value)
	}
	for i, word := range s.Args {
		s.Args[i] = variableReference.ReplaceAllStringFunc(word, value)
	}
	return s
}

// setenv sets an environment variable and returns a function that restores it. An invalid name is ignored, because
// the parser reports any reference to it.
func setenv(name, value string) (undo func()) {
	old, had := os.LookupEnv(name)
	_ = os.Setenv(name, value)
	if had {
		return func() { _ = os.Setenv(name, old) }
	}
	return func() { _ = os.Unsetenv(name) }
}

// CheckVariables returns an error if settings returned by [Read] depend on a variable that is not set. Read makes
// this check itself, except for the gateway and leafnodes blocks, which only some topologies use.
func CheckVariables(settings cluster.Settings) error {
	if name := firstUnsetVariable(settings); name != "" {
		return fmt.Errorf("$%s is not set: the configuration needs it, so export it first", name)
	}
	return nil
}

// firstUnsetVariable returns the variable name in the first placeholder in v, or "" if v has none.
func firstUnsetVariable(v any) string {
	_, rest, _ := strings.Cut(fmt.Sprint(v), placeholderStart)
	name, _, _ := strings.Cut(rest, placeholderEnd)
	return name
}
