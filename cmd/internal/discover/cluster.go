package discover

import (
	"cmp"
	"maps"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// This file turns the servers that 'chaos init' has discovered in a user's project into the 'cluster' key of the
// experiment file that it writes (the Draft). A site is one cluster or standalone server. The first site is the
// main one, and the others are joined to it by gateways or leaf node connections.

// clusterSection is the experiment's 'cluster' key.
type clusterSection struct {
	Main              siteKeys            `yaml:",inline"`
	Credentials       string              `yaml:"credentials,omitempty"`
	SystemCredentials string              `yaml:"system_credentials,omitempty"`
	Gateways          []siteKeys          `yaml:"gateways,omitempty"`
	Leafs             []siteKeys          `yaml:"leafs,omitempty"`
	Nodes             map[string]nodeKeys `yaml:"nodes,omitempty"`
	Volatile          bool                `yaml:"volatile,omitempty"`
	Certificates      []certificate       `yaml:"certificates,omitempty"`
}

type certificate struct {
	Cert string `yaml:"cert_file"`
	Key  string `yaml:"key_file"`
	CA   string `yaml:"ca_file,omitempty"`
}

// siteKeys describes one site in the experiment.
type siteKeys struct {
	Name   string   `yaml:"name,omitempty"`
	Size   int      `yaml:"size"`
	Domain string   `yaml:"domain,omitempty"`
	Hub    string   `yaml:"hub,omitempty"`
	Shared nodeKeys `yaml:",inline"`
}

// nodeKeys holds the settings that can be given for a whole site or for one node.
type nodeKeys struct {
	Server string            `yaml:"server,omitempty"`
	Config string            `yaml:"config,omitempty"`
	Args   []string          `yaml:"args,omitempty,flow"`
	Env    map[string]string `yaml:"env,omitempty"`
	Tags   []string          `yaml:"tags,omitempty,flow"`
}

// clusterSection builds the 'cluster' key. Settings common to all nodes appear once, and the differences go
// under 'nodes'.
func (d *Draft) clusterSection() clusterSection {
	main := d.sites[0]
	servers := d.servers()
	var nodes []nodeKeys
	for _, s := range servers {
		// Paths become relative to the experiment, and secrets are replaced with references to variables.
		nodes = append(nodes, nodeKeys{Server: s.release, Config: d.rel(s.config), Args: d.secrets.hideArgs(s.args),
			Env: d.hideEnv(s.env), Tags: s.tags})
	}
	c := clusterSection{Nodes: map[string]nodeKeys{}}
	c.Main = siteKeys{Name: main.name, Size: len(main.servers), Domain: servers[0].domain, Shared: commonKeys(nodes)}
	for _, s := range servers {
		c.Volatile = c.Volatile || s.storeOnTmpfs // a store on a tmpfs
		own := s.certificate
		hasKeyPair := own.Cert != "" && own.Key != ""
		if d.hasApps() && hasKeyPair && !slices.Contains(c.Certificates, own) {
			c.Certificates = append(c.Certificates, own)
			for _, file := range []string{own.Cert, own.Key, cmp.Or(own.CA, own.Cert)} {
				d.noteMissingFile(filepath.Join(filepath.Dir(d.path), file)) // asks the user for the file if it is missing
			}
		}
	}
	for i, n := range nodes {
		if own := n.without(c.Main.Shared); !reflect.ValueOf(own).IsZero() {
			c.Nodes[servers[i].node] = own
		}
	}
	for _, s := range d.sites[1:] {
		keys := siteKeys{Name: s.name, Size: len(s.servers)}
		if !s.isLeaf() {
			c.Gateways = append(c.Gateways, keys)
			continue
		}
		keys.Hub = d.hubOf(s)
		if s.servers[0].domain != c.Main.Domain {
			keys.Domain = s.servers[0].domain
		}
		c.Leafs = append(c.Leafs, keys)
	}
	// In operator mode, test clients can log in only with the user's .creds files.
	if servers[0].configValue("operator") != "" {
		d.chooseCredentials(&c, servers[0])
	}
	return c
}

// commonKeys returns the first node's release, and the configuration, arguments and variables that all nodes
// share.
func commonKeys(nodes []nodeKeys) nodeKeys {
	common := nodes[0]
	common.Env = maps.Clone(common.Env)
	common.Tags = nil
	for _, n := range nodes {
		if n.Config != common.Config {
			common.Config = ""
		}
		if !slices.Equal(n.Args, common.Args) {
			common.Args = nil
		}
		maps.DeleteFunc(common.Env, func(name, value string) bool { return n.Env[name] != value })
	}
	return common
}

// without returns the settings of n that shared does not already provide. It modifies n.Env in place.
func (n nodeKeys) without(shared nodeKeys) nodeKeys {
	if n.Server == shared.Server {
		n.Server = ""
	}
	if shared.Config != "" {
		n.Config = ""
	}
	if shared.Args != nil {
		n.Args = nil
	}
	for name := range shared.Env {
		delete(n.Env, name)
	}
	if len(n.Env) == 0 {
		n.Env = nil
	}
	return n
}

// chooseCredentials picks, among the .creds files that are valid for the configuration of s, the first for the
// system account and the first for any other account.
func (d *Draft) chooseCredentials(c *clusterSection, s *server) {
	for _, file := range d.credentials {
		config, _, err := natsconf.Source{File: s.config, Env: s.env, Credentials: file}.Read()
		switch {
		case err != nil: // not valid for this configuration
		case config.Account == config.System:
			c.SystemCredentials = cmp.Or(c.SystemCredentials, d.rel(file))
		case c.Credentials == "":
			c.Credentials = d.rel(file)
			d.note(Guessed, "test clients log in with %s", file)
		}
	}
}
