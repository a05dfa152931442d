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
	name    string   // as the source calls it
	hosts   []string // by which others reach it
	node    string   // its name in the experiment; "" if it is left out
	release string
	config  string // a path
	args    []string
	env     map[string]string
	tags    []string
	store   string // as its flags name it

	port, monitor string // "" for the usual ones
	volatile      bool   // its store is on a tmpfs
	certificate   certificate

	cluster, domain string
	routes, remotes []string // hosts
	gateway, leaf   bool
	unread          bool // its configuration is missing or broken
	parsed          natsconf.Parsed
}

// parse reads the server's configuration, and from it the server's place in the topology.
func (s *server) parse() (err error) {
	if s.parsed, err = (natsconf.Source{File: s.config, Env: s.env}).Parse(); err != nil {
		return err
	}
	s.cluster = cmp.Or(s.cluster, s.word("cluster", "name"), s.word("gateway", "name"))
	s.domain, s.gateway = s.word("jetstream", "domain"), s.word("gateway", "name") != ""
	if s.routes == nil {
		s.routes = hostsOf(s.setting("cluster", "routes"))
	}
	s.remotes = hostsOf(s.setting("leafnodes", "remotes", "urls"))
	s.leaf = len(s.remotes) > 0
	return nil
}

// setting returns all values at a path of keys, through lists.
func (s *server) setting(path ...string) []string { return valuesAt(s.parsed.Settings, path) }

// word returns the first of them, or "" if that is a variable without a value.
func (s *server) word(path ...string) string {
	word := cmp.Or(s.setting(path...)...)
	if natsconf.CheckVariables(cluster.Settings{"word": word}) != nil {
		return ""
	}
	return word
}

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

func hostsOf(addresses []string) (hosts []string) {
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address) // "" if it is none
		if u, err := url.Parse(strings.TrimSpace(address)); err == nil && u.Host != "" {
			host = u.Hostname()
		}
		hosts = append(hosts, host)
	}
	return hosts
}

// isAmong reports whether one of the hosts is the server.
func (s *server) isAmong(hosts ...string) bool {
	return slices.ContainsFunc(hosts, func(host string) bool {
		first, _, _ := strings.Cut(host, ".")
		return first != "" && (slices.Contains(s.hosts, host) || slices.Contains(s.hosts, first))
	})
}

// cutFlag removes a flag with a value from the arguments, and returns the value.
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
