package discover

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// This file holds what 'chaos init' knows about one nats-server, whichever source described it: a Compose
// service, a Kubernetes workload, a configuration file or a running cluster. The experiment is the file that
// 'chaos init' writes.

// server is one nats-server of the deployment.
type server struct {
	name     string   // its name in the source
	hosts    []string // host names by which others reach it
	node     string   // its name in the experiment; "" if it is left out
	release  string   // of nats-server
	config   string   // path of the configuration file
	args     []string
	env      map[string]string
	tags     []string
	storeDir string // the store directory from its flags

	port, monitorPort string // client and monitoring ports; "" for the defaults
	storeOnTmpfs      bool
	certificate       certificate

	cluster, domain    string
	routes, remotes    []string // host names of its routes and leaf node remotes
	hasGateway, isLeaf bool     // it has a gateway; it has leaf node remotes
	configUnreadable   bool     // its configuration is missing or broken
	parsed             natsconf.Parsed
}

// parse reads the server's configuration and derives its place in the topology. A cluster name or routes that
// were given as flags take precedence.
func (s *server) parse() (err error) {
	if s.parsed, err = (natsconf.Source{File: s.config, Env: s.env}).Parse(); err != nil {
		return err
	}
	s.cluster = cmp.Or(s.cluster, s.configValue("cluster", "name"), s.configValue("gateway", "name"))
	s.domain = s.configValue("jetstream", "domain")
	s.hasGateway = s.configValue("gateway", "name") != ""
	if s.routes == nil {
		s.routes = hostsOf(s.configValues("cluster", "routes"))
	}
	s.remotes = hostsOf(s.configValues("leafnodes", "remotes", "urls"))
	s.isLeaf = len(s.remotes) > 0
	return nil
}

// configValues returns all values at a path of keys in the configuration, descending into lists.
func (s *server) configValues(path ...string) []string { return valuesAt(s.parsed.Settings, path) }

// configValue returns the first non-empty value at a path of keys, or "" if that value is an unresolved variable.
func (s *server) configValue(path ...string) string {
	word := cmp.Or(s.configValues(path...)...)
	// CheckVariables takes a block of settings, so wrap the value in one. The key does not matter.
	if natsconf.CheckVariables(cluster.Settings{"word": word}) != nil {
		return ""
	}
	return word
}

// valuesAt returns the scalars at path below value, descending into lists.
func valuesAt(value any, path []string) (found []string) {
	switch v := value.(type) {
	case nil:
	case []any:
		for _, item := range v {
			found = append(found, valuesAt(item, path)...)
		}
	case cluster.Settings:
		if len(path) > 0 {
			return valuesAt(v[path[0]], path[1:])
		}
	default:
		if len(path) == 0 {
			return []string{fmt.Sprint(v)}
		}
	}
	return found
}

// hostsOf returns the host of each URL or HOST:PORT, and "" for an entry that is neither.
func hostsOf(addresses []string) (hosts []string) {
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // "" unless address is HOST:PORT
		if u, err := url.Parse(strings.TrimSpace(address)); err == nil && u.Host != "" {
			host = u.Hostname()
		}
		hosts = append(hosts, host)
	}
	return hosts
}

// matchesHost reports whether any of hosts names the server, either exactly or by its first DNS label.
func (s *server) matchesHost(hosts ...string) bool {
	return slices.ContainsFunc(hosts, func(host string) bool {
		first, _, _ := strings.Cut(host, ".")
		return first != "" && (slices.Contains(s.hosts, host) || slices.Contains(s.hosts, first))
	})
}

// cutFlag removes every occurrence of the named flags from s.args, and returns the last value. It accepts one
// or two dashes, and both "-flag value" and "-flag=value".
func (s *server) cutFlag(names ...string) (value string) {
	var rest []string
	for i := 0; i < len(s.args); i++ {
		name, joined, isJoined := strings.Cut(s.args[i], "=")
		switch {
		case !strings.HasPrefix(name, "-") || !slices.Contains(names, strings.TrimLeft(name, "-")):
			rest = append(rest, s.args[i])
		case isJoined:
			value = joined
		case i+1 < len(s.args):
			i++
			value = s.args[i]
		}
	}
	s.args = rest
	return value
}
