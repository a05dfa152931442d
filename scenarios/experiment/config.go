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

// This file reads the user's nats-server configurations and credentials, as named under 'cluster' in an experiment
// file, and adapts them to the test. Its results are fields of [File]:
//   - f.Settings is the default server configuration. It is nil for membershipd, which writes its own.
//   - f.configs holds the configurations of the nodes that have their own.
//   - f.Account is the account that test clients use by default.
//   - f.LeftOut holds sentences that tell the user which settings the test ignores or replaces.
//
// A node holds the settings (server, config, env, args) at one level of the file: the cluster, a gateway or leaf, or
// a single node. A [cluster.Site] is one cluster of the topology. A throwaway &Problems{} discards the user's mistakes
// where another call reports them.

// readCluster applies the defaults of 'cluster', validates the server names, and reads the server
// configurations and credentials.
func (f *File) readCluster(p *Problems) {
	c := &f.Cluster
	c.Size = cmp.Or(c.Size, cluster.DefaultSize)
	c.Server = cmp.Or(c.Server, program.LatestServer)
	f.checkServer(p, c.Line, c.Server)
	isNATSServer := serverKind(f.Server()) == cluster.NATSServer
	defaults := f.defaultNode()
	switch {
	case !isNATSServer && defaults.hasOwnConfig():
		p.addAtLine(c.Line, "%s writes its own configuration: remove 'config', 'env' and 'args', or test nats-server",
			c.Server)
	case defaults.hasOwnConfig():
		f.Settings = f.readConfig(p, defaults, cmp.Or(defaults.Account, c.Account))
	case isNATSServer:
		f.Settings = plan.DefaultServerConfig() // the user gave no configuration
	}
	if len(p.List) > 0 {
		return
	}
	f.Account = cluster.Spec{Config: f.Settings}.Account()
	f.readLogins(p)
	if c.Account != "" && f.resolveAccount(c.Account) != f.Account {
		f.LeftOut = append(f.LeftOut, "the account "+c.Account+" is left out: test clients work in "+f.Account)
	}
	f.readNodeConfigs(p)
	for _, s := range f.topology(&Problems{}).Clusters {
		f.noteOverrides(s)
	}
}

// readNodeConfigs validates the entries of 'gateways', 'leafs' and 'nodes', and fills f.configs.
func (f *File) readNodeConfigs(p *Problems) {
	for _, n := range f.nodeOverrides() {
		f.checkServer(p, n.Line, n.Server)
		if !n.hasOwnConfig() && n.Account != "" {
			p.addAtLine(n.Line,
				"'account' selects an account from the 'config' of the same entry: add a 'config', or remove 'account'")
		}
	}
	f.configs = map[cluster.NodeID]*cluster.ServerConfig{}
	top, nodes := f.layout(&Problems{})
	for _, spec := range top.Nodes() {
		if n := nodes[spec.ID]; n.overridesConfig && len(p.List) == 0 {
			f.configs[spec.ID] = f.readNodeConfig(p, n)
		}
	}
}

// noteLeftOut adds a sentence to f.LeftOut, unless the sentence is already there.
func (f *File) noteLeftOut(sentence string) {
	if !slices.Contains(f.LeftOut, sentence) {
		f.LeftOut = append(f.LeftOut, sentence)
	}
}

// noteOverrides tells the user which settings in the server configurations of cluster s are ignored or replaced
// because the experiment's topology determines them.
func (f *File) noteOverrides(s cluster.Site) {
	clusterName := cmp.Or(s.Name, "the cluster")
	for _, n := range s.Nodes {
		c := cmp.Or(n.Config, f.Settings, plan.DefaultServerConfig())
		if n.Config != nil && c.Settings["jetstream"] != nil && !s.HasJetStream() {
			f.noteLeftOut("the JetStream of " + clusterName + " is left out: a leaf needs a domain of its own for it")
		}
		if len(n.Tags) > 0 && c.Settings["server_tags"] != nil {
			f.noteLeftOut("'tags' replace the server_tags of the configuration")
		}
		if domain := configString(c, "jetstream", "domain"); domain != "" && s.Domain != "" && domain != s.Domain {
			f.noteLeftOut("jetstream.domain of " + clusterName + " is " + s.Domain + " instead of " + domain)
		}
		// A single node runs without a cluster block, unless it takes part in a supercluster.
		inSupercluster := s.LeafOf == "" && len(f.Cluster.Gateways) > 0
		if len(s.Nodes) == 1 && !inSupercluster && c.Settings["cluster"] != nil {
			f.noteLeftOut("cluster is left out on " + string(n.ID) + ": it is a single node")
		} else if name := configString(c, "cluster", "name"); name != "" && s.Name != "" && name != s.Name {
			f.noteLeftOut("cluster.name is " + s.Name + " instead of " + name)
		}
	}
}

// defaultNode returns the settings from which the default server configuration, f.Settings, is read. Normally
// these are the settings under 'cluster'. If every node of the first cluster overrides them, they may be
// incomplete by themselves, so n1's settings are used.
func (f *File) defaultNode() node {
	c := f.Cluster
	nodes := cluster.Numbered(1, c.Size)
	if slices.ContainsFunc(nodes, func(n cluster.NodeSpec) bool { return !c.Nodes[string(n.ID)].hasOwnConfig() }) {
		return c.inheritedSettings()
	}
	return c.inheritedSettings().overriddenBy(c.Nodes["n1"])
}

// nodeOverrides returns the node settings of every entry in 'gateways', 'leafs' and 'nodes'.
func (f *File) nodeOverrides() (overrides []node) {
	for _, s := range f.Cluster.Gateways {
		overrides = append(overrides, s.node)
	}
	for _, l := range f.Cluster.Leafs {
		overrides = append(overrides, l.node)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Cluster.Nodes)) {
		overrides = append(overrides, f.Cluster.Nodes[name])
	}
	return overrides
}

// readConfig reads n's server configuration and adapts it to the test. The test clients will use the given
// account.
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
		p.addAtLine(n.Line, "%v", err)
	}
	for _, note := range notes {
		f.noteLeftOut(note)
	}
	return c
}

// readNodeConfig reads the server configuration of a single node. Unless n names an account, it first tries the
// experiment's default account, and discards the problems of that attempt because this configuration need not
// define that account.
func (f *File) readNodeConfig(p *Problems, n node) *cluster.ServerConfig {
	var c *cluster.ServerConfig
	if n.Account == "" {
		c = f.readConfig(&Problems{}, n, f.Account)
	}
	if c == nil {
		c = f.readConfig(p, n, n.Account)
	}
	if c != nil && c.Credentials != "" && f.Settings != nil {
		c.Logins = f.Settings.Logins // in operator mode, all nodes share the credentials files
	}
	return c
}

// readLogins reads the credentials files in 'accounts' and 'system_credentials', and records which account each
// belongs to. These keys apply only in operator mode, where servers identify an account by its public key.
func (f *File) readLogins(p *Problems) {
	c := f.Cluster
	if f.Settings == nil || f.Settings.Credentials == "" { // not in operator mode
		if c.SystemCredentials != "" || len(c.Accounts) > 0 {
			p.addAtLine(c.Line, "'accounts' and 'system_credentials' need a 'config' with an operator; "+
				"without one the test adds its own users")
		} else if c.Credentials != "" {
			f.LeftOut = append(f.LeftOut, "the credentials are left out: the configuration has no operator")
		}
		return
	}
	f.accounts = map[string]string{}
	f.Settings.Logins = map[string]string{}
	addLogin := func(file string) string {
		account, err := natsconf.AccountOf(f.path(file))
		if err != nil {
			p.addAtLine(c.Line, "%v", err)
		}
		f.Settings.Logins[account] = f.path(file)
		return account
	}
	for _, name := range slices.Sorted(maps.Keys(c.Accounts)) {
		f.accounts[name] = addLogin(c.Accounts[name])
	}
	// Let the name in 'cluster.account' stand for the default account's public key.
	if c.Account != "" && f.accounts[c.Account] == "" {
		f.accounts[c.Account] = f.Account
	}
	if c.SystemCredentials == "" {
		return
	}
	if account := addLogin(c.SystemCredentials); account != "" && account != f.Settings.System {
		p.addAtLine(c.Line, "system_credentials: %s is a user of %s, which is not the system account",
			c.SystemCredentials, account)
	}
}

// resolveAccount translates an account name in the experiment to the name that the servers use. In operator
// mode that is the account's public key; otherwise the two names are the same.
func (f *File) resolveAccount(name string) string { return cmp.Or(f.accounts[name], name) }

// Server returns the server that the nodes run: a release, a commit or an absolute path, for example.
func (f *File) Server() string { return f.resolveServer(f.Cluster.Server) }

// resolveServer makes name absolute if it contains a path separator, and otherwise returns it unchanged.
func (f *File) resolveServer(name string) string {
	if strings.ContainsAny(name, "/"+string(filepath.Separator)) {
		return f.path(name)
	}
	return name
}

// serverKind returns the program that a server name selects. The default is nats-server.
func serverKind(server string) cluster.Kind {
	if kind, _, err := program.Parse(server); err == nil {
		return kind
	}
	return cluster.NATSServer
}

// checkServer reports a problem unless name is empty, a known program, a release, a commit hash or an existing
// path.
func (f *File) checkServer(p *Problems, line int, name string) {
	_, _, programErr := program.Parse(name)
	_, _, releaseErr := program.Parse(string(cluster.NATSServer) + "@" + name)
	_, pathErr := os.Stat(f.resolveServer(name))
	isCommit := matches(`^[0-9a-f]{7,40}$`, name)
	switch {
	case name == "" || programErr == nil || releaseErr == nil || pathErr == nil || isCommit:
	case matches(`^[0-9]+\.[0-9]+\.[0-9]+`, name):
		p.addAtLine(line, "there is no server %q; did you mean %q?", name, "v"+name)
	default:
		p.addAtLine(line,
			"cannot find the server %q: use a release such as %s, a commit, or the path of a program or source folder",
			name, program.LatestServer)
	}
}

// AskServers has other releases and forks of nats-server validate their configurations, which [Read] cannot do
// for them. A non-empty server overrides the file's server. AskServers may build programs, and reports that to
// log. Unless ctx has ended, an error is of type [*Problems].
func (f *File) AskServers(ctx context.Context, server string, log io.Writer) error {
	spec := cluster.Spec{Config: f.Settings, Topology: f.topology(&Problems{})}
	err := launch.AskServers(ctx, spec, cmp.Or(server, f.Server()), log)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return &Problems{File: f.Source, List: []Problem{{Line: f.Cluster.Line, Text: err.Error()}}}
}

// checkStorage reports streams that the server configuration would reject: a file stream without file storage,
// or a stream without max_bytes in an account that requires it.
func (f *File) checkStorage(p *Problems) {
	if f.Settings == nil || len(f.configs) > 0 { // a node with its own configuration may accept the stream
		return
	}
	for i, o := range f.Objects {
		switch rules := f.Settings.Streams[cmp.Or(o.Account, f.Account)]; {
		case o.StreamConfig == nil: // a consumer
		case rules.MemoryOnly && !o.InMemory():
			p.addAtLine(f.objectLines[i], "the configuration has no file storage: give %s 'storage: memory'", o.Stream)
		case rules.MaxBytes > 0 && o.StreamConfig.MaxBytes <= 0: // the account requires max_bytes
			p.addAtLine(f.objectLines[i], "the configuration has max_bytes_required: give %s a 'max_bytes'", o.Stream)
		}
	}
}

// configFile is the path of a server configuration that a step reloads. It is a distinct type so that
// readReloads can find such paths among a step's arguments.
type configFile string

// readReloads replaces each configFile argument of a step with the settings in that file. The file is read with
// the node's environment variables and flags, because a reload does not change them.
func (f *File) readReloads(p *Problems) {
	_, nodes := f.layout(&Problems{})
	for _, fault := range f.Faults {
		for key, value := range fault.args {
			path, ok := value.(configFile)
			if !ok {
				continue
			}
			n, ok := nodes[cluster.NodeID(fault.Target)]
			if !ok {
				n = f.defaultNode()
			}
			reloaded := n.overriddenBy(node{Line: fault.Line, Config: string(path)})
			c := cmp.Or(f.readNodeConfig(p, reloaded), plan.DefaultServerConfig())
			fault.args[key] = c.Settings
			if !f.anyNodeStartsWithLinksOf(c) {
				f.LeftOut = append(f.LeftOut, "the changes of gateway and leafnodes in "+string(path)+
					" are left out: a reload takes those with 'set'")
			}
		}
	}
}

// anyNodeStartsWithLinksOf reports whether some node's initial configuration has the same gateway and leafnodes
// blocks as c.
func (f *File) anyNodeStartsWithLinksOf(c *cluster.ServerConfig) bool {
	same := func(initial *cluster.ServerConfig) bool {
		return initial != nil && reflect.DeepEqual(initial.Gateway, c.Gateway) &&
			reflect.DeepEqual(initial.Leafnodes, c.Leafnodes)
	}
	return same(f.Settings) || slices.ContainsFunc(slices.Collect(maps.Values(f.configs)), same)
}
