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

// server is one nats-server of the deployment.
type server struct {
	name    string   // its name in the source
	hosts   []string // host names by which others reach it
	node    string   // its name in the experiment; "" if it is left out
	release string
	config  string // path of the configuration file
	args    []string
	env     map[string]string
	tags    []string
	store   string // the store directory from its flags

	port, monitor string // client and monitoring ports; "" for the defaults
	volatile      bool   // its store is on a tmpfs
	certificate   certificate

	cluster, domain string
	routes, remotes []string // host names of its routes and leaf node remotes
	gateway, leaf   bool
	unreadable      bool // its configuration is missing or broken
	parsed          natsconf.Parsed
}

// parse reads the server's configuration and derives its place in the topology. A cluster name or routes that
// were given as flags take precedence.
func (s *server) parse() (err error) {
	if s.parsed, err = (natsconf.Source{File: s.config, Env: s.env}).Parse(); err != nil {
		return err
	}
	s.cluster = cmp.Or(s.cluster, s.value("cluster", "name"), s.value("gateway", "name"))
	s.domain, s.gateway = s.value("jetstream", "domain"), s.value("gateway", "name") != ""
	if s.routes == nil {
		s.routes = hostsOf(s.setting("cluster", "routes"))
	}
	s.remotes = hostsOf(s.setting("leafnodes", "remotes", "urls"))
	s.leaf = len(s.remotes) > 0
	return nil
}

// setting returns all values at a path of keys in the configuration, descending into lists.
func (s *server) setting(path ...string) []string { return valuesAt(s.parsed.Settings, path) }

// value returns the first non-empty value at a path of keys, or "" if that value is an unresolved variable.
func (s *server) value(path ...string) string {
	word := cmp.Or(s.setting(path...)...)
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
