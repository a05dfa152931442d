package experiment

import (
	"cmp"
	"context"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
)

// readCluster reads the configurations and the credentials.
func (f *File) readCluster(p *Problems) {
	c := &f.Cluster
	c.Size, c.Server = cmp.Or(c.Size, cluster.DefaultSize), cmp.Or(c.Server, program.LatestServer)
	f.checkServer(p, c.Line, c.Server)
	switch plain, usual := kindOf(f.Server()) == cluster.NATSServer, f.usualNode(); {
	case !plain && usual.configured():
		p.at(c.Line, "%s writes its own configuration: remove 'config', 'env' and 'args', or test nats-server", c.Server)
	case usual.configured():
		f.Settings = f.readConfig(p, usual, cmp.Or(usual.Account, c.Account))
	case plain:
		f.Settings = plan.Unconfigured()
	}
	if len(p.List) > 0 {
		return
	}
	f.Account = cluster.Spec{Config: f.Settings}.Account()
	f.readLogins(p)
	if c.Account != "" && f.account(c.Account) != f.Account {
		f.LeftOut = append(f.LeftOut, "the account "+c.Account+" is left out: test clients work in "+f.Account)
	}
	for _, n := range f.nodeSettings() {
		f.checkServer(p, n.Line, n.Server)
		if !n.configured() && n.Account != "" {
			p.at(n.Line, "'account' chooses one of the accounts of a 'config' beside it, and there is none")
		}
	}
	f.configs = map[cluster.NodeID]*cluster.ServerConfig{}
	top, nodes := f.layout(&Problems{})
	for _, spec := range top.Nodes() {
		if n := nodes[spec.ID]; n.own && len(p.List) == 0 {
			f.configs[spec.ID] = f.readNodeConfig(p, n)
		}
	}
	for _, s := range f.topology(&Problems{}).Clusters {
		f.noteOverrides(s)
	}
}

// note adds a sentence to LeftOut, once.
func (f *File) note(sentence string) {
	if !slices.Contains(f.LeftOut, sentence) {
		f.LeftOut = append(f.LeftOut, sentence)
	}
}

// noteOverrides names the settings that the topology decides for a cluster.
func (f *File) noteOverrides(s cluster.Site) {
	of := cmp.Or(s.Name, "the cluster")
	for _, n := range s.Nodes {
		c := cmp.Or(n.Config, f.Settings, plan.Unconfigured())
		if n.Config != nil && c.Settings["jetstream"] != nil && !s.HasJetStream() {
			f.note("the JetStream of " + of + " is left out: a leaf needs a domain of its own for it")
		}
		if len(n.Tags) > 0 && c.Settings["server_tags"] != nil {
			f.note("'tags' replace the server_tags of the configuration")
		}
		if domain := setting(c, "jetstream", "domain"); domain != "" && s.Domain != "" && domain != s.Domain {
			f.note("jetstream.domain of " + of + " is " + s.Domain + " instead of " + domain)
		}
		if len(s.Nodes) == 1 && c.Settings["cluster"] != nil && (s.LeafOf != "" || len(f.Cluster.Gateways) == 0) {
			f.note("cluster is left out on " + string(n.ID) + ": it is a single node")
		} else if name := setting(c, "cluster", "name"); name != "" && s.Name != "" && name != s.Name {
			f.note("cluster.name is " + s.Name + " instead of " + name)
		}
	}
}

// usualNode has the configuration of nodes without one of their own. That is the first node's if all
// nodes of the first cluster have their own, because the cluster's may then be incomplete.
func (f *File) usualNode() node {
	c := f.Cluster
	nodes := cluster.Numbered(1, c.Size)
	if slices.ContainsFunc(nodes, func(n cluster.NodeSpec) bool { return !c.Nodes[string(n.ID)].configured() }) {
		return c.node()
	}
	return c.node().with(c.Nodes["n1"])
}

// nodeSettings lists all that the file says about further clusters and single nodes.
func (f *File) nodeSettings() (all []node) {
	for _, s := range f.Cluster.Gateways {
		all = append(all, s.node)
	}
	for _, l := range f.Cluster.Leafs {
		all = append(all, l.node)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Cluster.Nodes)) {
		all = append(all, f.Cluster.Nodes[name])
	}
	return all
}

func (f *File) readConfig(p *Problems, n node, account string) *cluster.ServerConfig {
	source := natsconf.Source{Env: n.Env, Args: n.Args, Dir: f.Dir, Leaf: n.leaf, Account: account,
		Server: strings.TrimPrefix(n.Server, string(cluster.NATSServer)+"@")}
	if n.Config != "" {
		source.File = f.path(n.Config)
	}
	if f.Cluster.Credentials != "" {
		source.Credentials = f.path(f.Cluster.Credentials)
	}
	c, notes, err := source.Read()
	if err != nil {
		p.at(n.Line, "%v", err)
	}
	for _, note := range notes {
		f.note(note)
	}
	return c
}

// readNodeConfig takes the usual account if the configuration has it.
func (f *File) readNodeConfig(p *Problems, n node) *cluster.ServerConfig {
	var c *cluster.ServerConfig
	if n.Account == "" {
		c = f.readConfig(&Problems{}, n, f.Account)
	}
	if c == nil {
		c = f.readConfig(p, n, n.Account)
	}
	if c != nil && c.Credentials != "" && f.Settings != nil {
		c.Logins = f.Settings.Logins
	}
	return c
}

// readLogins finds the accounts of further credentials.
func (f *File) readLogins(p *Problems) {
	c := f.Cluster
	if f.Settings == nil || f.Settings.Credentials == "" {
		if c.SystemCredentials != "" || len(c.Accounts) > 0 {
			p.at(c.Line, "'accounts' and 'system_credentials' need a 'config' with an operator; "+
				"without one the test adds its own users")
		} else if c.Credentials != "" {
			f.LeftOut = append(f.LeftOut, "the credentials are left out: the configuration has no operator")
		}
		return
	}
	f.accounts, f.Settings.Logins = map[string]string{}, map[string]string{}
	login := func(file string) string {
		account, err := natsconf.AccountOf(f.path(file))
		if err != nil {
			p.at(c.Line, "%v", err)
		}
		f.Settings.Logins[account] = f.path(file)
		return account
	}
	for _, name := range slices.Sorted(maps.Keys(c.Accounts)) {
		f.accounts[name] = login(c.Accounts[name])
	}
	if c.Account != "" && f.accounts[c.Account] == "" {
		f.accounts[c.Account] = f.Account
	}
	if c.SystemCredentials == "" {
		return
	}
	if account := login(c.SystemCredentials); account != "" && account != f.Settings.System {
		p.at(c.Line, "%s is a user of %s, which is not the system account", c.SystemCredentials, account)
	}
}

// account is the name that nodes have for an account of the file.
func (f *File) account(name string) string { return cmp.Or(f.accounts[name], name) }

// Server is what the nodes run, with a path that does not depend on the working directory.
func (f *File) Server() string { return f.server(f.Cluster.Server) }

func (f *File) server(name string) string {
	if strings.ContainsAny(name, "/"+string(filepath.Separator)) {
		return f.path(name)
	}
	return name
}

// kindOf is the program that a name of a server stands for.
func kindOf(server string) cluster.Kind {
	if kind, _, err := program.Parse(server); err == nil {
		return kind
	}
	return cluster.NATSServer
}

// checkServer refuses a name that is no release, no commit and no path.
func (f *File) checkServer(p *Problems, line int, name string) {
	_, _, unknown := program.Parse(name)
	_, _, noRelease := program.Parse(string(cluster.NATSServer) + "@" + name)
	_, noPath := os.Stat(f.server(name))
	switch {
	case name == "" || unknown == nil || noRelease == nil || noPath == nil || matches(`^[0-9a-f]{7,40}$`, name):
	case matches(`^[0-9]+\.[0-9]+\.[0-9]+`, name):
		p.at(line, "there is no server %q; did you mean %q?", name, "v"+name)
	default:
		p.at(line, "the server %q is neither a release such as %s, nor a commit, nor a program or a folder that exists",
			name, program.LatestServer)
	}
}

// AskServers lets other releases and forks check their configurations, which [Read] cannot do for
// them. server replaces that of the file unless it is "". It may build programs, and tells log of that.
func (f *File) AskServers(ctx context.Context, server string, log io.Writer) error {
	spec := cluster.Spec{Config: f.Settings, Topology: f.topology(&Problems{})}
	err := launch.AskServers(ctx, spec, cmp.Or(server, f.Server()), log)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return &Problems{File: f.Source, List: []Problem{{Line: f.Cluster.Line, Text: err.Error()}}}
}

// checkStorage refuses streams of the user that the configuration has no place for.
func (f *File) checkStorage(p *Problems) {
	if f.Settings == nil || len(f.configs) > 0 { // other nodes may have one
		return
	}
	for i, o := range f.Objects {
		switch rules := f.Settings.Streams[cmp.Or(o.Account, f.Account)]; {
		case o.StreamConfig == nil:
		case rules.MemoryOnly && !o.InMemory():
			p.at(f.lines[i], "the configuration has no file storage: give %s 'storage: memory'", o.Stream)
		case rules.MaxBytes > 0 && o.StreamConfig.MaxBytes <= 0:
			p.at(f.lines[i], "the configuration has max_bytes_required: give %s a 'max_bytes'", o.Stream)
		}
	}
}

// configFile is the path of a configuration that a step reloads.
type configFile string

// readReloads replaces each configFile by its settings. Variables and flags outlast a reload.
func (f *File) readReloads(p *Problems) {
	_, nodes := f.layout(&Problems{})
	for _, x := range f.Faults {
		for key, value := range x.args {
			if path, ok := value.(configFile); ok {
				n, ok := nodes[cluster.NodeID(x.Target)]
				if !ok {
					n = f.usualNode()
				}
				c := cmp.Or(f.readNodeConfig(p, n.with(node{Line: x.Line, Config: string(path)})), plan.Unconfigured())
				if x.args[key] = c.Settings; !f.hasLinksOf(c) {
					f.LeftOut = append(f.LeftOut, "the changes of gateway and leafnodes in "+string(path)+
						" are left out: a reload takes those with 'set'")
				}
			}
		}
	}
}

// hasLinksOf reports whether some node begins with the same settings of gateways and leaf links.
func (f *File) hasLinksOf(c *cluster.ServerConfig) bool {
	same := func(o *cluster.ServerConfig) bool {
		return o != nil && reflect.DeepEqual(o.Gateway, c.Gateway) && reflect.DeepEqual(o.Leafnodes, c.Leafnodes)
	}
	return same(f.Settings) || slices.ContainsFunc(slices.Collect(maps.Values(f.configs)), same)
}
