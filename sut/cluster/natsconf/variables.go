package natsconf

import (
	"fmt"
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

// parsing guards the environment while [parse] changes it.
var parsing sync.Mutex

// parse reads a file, and returns the names of variables that are not set. Only the servers' hosts
// may have them, and often they are in settings that the test replaces, as in 'server_name:
// $HOSTNAME'. The parser looks in the environment, so a missing variable is there while it works.
func parse(path string) (settings map[string]any, missing []string, err error) {
	parsing.Lock()
	defer parsing.Unlock()
	for {
		settings, err = conf.ParseFile(path)
		if err == nil {
			return settings, missing, nil
		}
		found := unset.FindStringSubmatch(err.Error())
		if found == nil || slices.Contains(missing, found[1]) {
			return nil, nil, err
		}
		name := found[1]
		if err := os.Setenv(name, placeholder(name)); err != nil {
			return nil, nil, fmt.Errorf("read without $%s: %w", name, err)
		}
		defer func() { _ = os.Unsetenv(name) }() // it was not set before
		missing = append(missing, name)
	}
}

func placeholder(variable string) string { return "unset-variable-" + variable + "-" }

// checkVariables fails if a setting that the test keeps has a variable that is not set.
func checkVariables(c *cluster.ServerConfig, missing []string) error {
	all := fmt.Sprint(c.Settings)
	for _, name := range missing {
		if strings.Contains(all, placeholder(name)) {
			return fmt.Errorf("$%s is not set: the file needs it, so export it first", name)
		}
	}
	return nil
}
