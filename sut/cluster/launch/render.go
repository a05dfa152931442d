// Package launch writes the command line, configuration and certificates of a node.
package launch

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// Addresses of one node: those that it binds, and those that others use.
type Addresses struct {
	Client, Cluster, HTTP, Monitor    string   // host:port to listen on; HTTP only for membershipd
	ClientAdvertise, ClusterAdvertise string   // host:port; "" for none
	Routes                            []string // host:port of the route ports of all nodes, including this one
	Websocket                         string   // host:port to listen on, for Spec.Websocket

	// These are empty where the topology has no such link.
	Leafnodes                 string   // host:port to listen on for leaves
	FirstSite                 []string // host:port at which a leaf finds its hub
	LeafnodesAdvertise        string
	Gateway, GatewayAdvertise string
	Gateways                  []Gateway
}

// Gateway is another cluster of a supercluster.
type Gateway struct {
	Name      string
	Addresses []string
}

// Node is the input of [Render].
type Node struct {
	ID       cluster.NodeID
	Spec     cluster.Spec
	Addr     Addresses
	DataDir  string        // as the daemon sees it
	ConfDir  string        // as the daemon sees it
	Password string        // for routes; see Credentials
	TLS      *Certificates // nil if and only if Spec.PlainText

	changes []settings // by Reconfigure
}

// Reconfigure adds changes to the configuration of nats-server, and returns its new file. See
// [cluster.Reconfigurable].
func (n *Node) Reconfigure(changes cluster.Settings) (File, error) {
	if n.Spec.Build.Kind != cluster.NATSServer {
		return File{}, fmt.Errorf("change the configuration of %s: %s has no file of nats-server", n.ID, n.Spec.Build)
	}
	if err := natsconf.CheckChanges(changes); err != nil {
		return File{}, fmt.Errorf("change the configuration of %s: %w", n.ID, err)
	}
	n.changes = append(n.changes, changes)
	c, err := Render(*n)
	if err != nil {
		return File{}, err
	}
	return c.Files[0], nil
}

// Check returns why the nodes of a spec cannot be configured.
func Check(s cluster.Spec) error {
	t := s.Layout()
	if err := t.Check(); err != nil {
		return err
	}
	for _, n := range t.Nodes() {
		if b, ok := s.Builds[n.Build]; n.Build != "" && !ok {
			return fmt.Errorf("%s is to run %s, which was not built", n.ID, n.Build)
		} else if ok && b.Kind != s.Build.Kind {
			return fmt.Errorf("%s is to run %s among nodes of %s: %w", n.ID, b, s.Build, cluster.ErrOtherKind)
		}
	}
	return Supports(s.Build.Kind, s.Topology.OrDefault()) // not the layout: membershipd supports a second site
}

// Supports returns why a program cannot have a topology.
func Supports(kind cluster.Kind, t cluster.Topology) error {
	if kind == cluster.NATSServer {
		return nil
	}
	if len(t.Clusters) > 1 || t.Clusters[0].Domain != "" {
		return fmt.Errorf("%s forms one cluster here: gateways, leaf nodes and domains need nats-server", kind)
	}
	for _, n := range t.Nodes() {
		if len(n.Tags) > 0 || n.Config != nil {
			return fmt.Errorf("%s has tags or a configuration, which %s does not take", n.ID, kind)
		}
	}
	return nil
}

// site is the node's cluster.
func (n Node) site() cluster.Site {
	site, _ := n.Spec.Layout().SiteOf(n.ID)
	return site
}

// File must be written before the daemon starts, readable for the daemon's user alone.
type File struct {
	Path    string
	Content []byte
}

// TestCluster is the environment entry that lets membershipd listen beyond loopback with settings or a build that it
// refuses in production. The harness also runs earlier releases, which must ignore it. So it is not a flag, and lacks
// the prefix UNIBUS_: releases up to 0.5.0 refuse every unknown variable with that prefix, even UNIBUS_CHAOS_*.
const TestCluster = "CHAOS_TEST_CLUSTER=1"

// Command starts a daemon. Args follow the program's name, and contain no secrets.
type Command struct {
	Args  []string
	Env   []string // needed only by a node that listens beyond loopback
	Files []File
}

// Render returns the command line and files of a node.
func Render(n Node) (c Command, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("configure %s: %w", n.ID, err)
		}
	}()
	if n.ID == "" || n.DataDir == "" || n.ConfDir == "" || n.Password == "" || n.Spec.AdminKey == "" ||
		len(n.Addr.Routes) == 0 {
		return c, errors.New("a required setting is empty")
	}
	if n.Spec.PlainText != (n.TLS == nil) {
		return c, errors.New("a node has certificates if and only if it does not use plain text")
	}
	switch n.Spec.Build.Kind {
	case cluster.Membershipd:
		return n.membershipd(), nil
	case cluster.NATSServer:
		return n.natsServer()
	}
	return c, fmt.Errorf("the program %q is unknown", n.Spec.Build.Kind)
}

func (n Node) sync() string { return cmp.Or(spelling.WithoutDays(n.Spec.Sync), "always") }

func (n Node) conf(name string) string { return path.Join(n.ConfDir, name) }

// membershipd takes its settings from flags, and its secrets from files.
func (n Node) membershipd() Command {
	pass, keys := n.conf(cluster.FileRoutePassword), n.conf(cluster.FileStaticKeys)
	args := []string{
		"serve", "--name", string(n.ID), "--cluster-name", n.clusterName(), "--data-dir", n.DataDir,
		"--client-listen", n.Addr.Client, "--cluster-listen", n.Addr.Cluster, "--http-listen", n.Addr.HTTP,
		"--monitor-listen", n.Addr.Monitor, "--routes", strings.Join(n.Addr.Routes, ","), "--store", "kv",
		"--replicas", fmt.Sprint(cmp.Or(n.Spec.Replicas, 3)), "--sync", n.sync(), "--cluster-pass-file", pass,
		"--internal-id-file", path.Join(n.DataDir, "internal.nk"), "--static-keys-file", keys, "--log-format", "text",
	}
	if n.Addr.ClientAdvertise != "" {
		args = append(args, "--client-advertise", n.Addr.ClientAdvertise)
	}
	if n.Addr.ClusterAdvertise != "" {
		args = append(args, "--cluster-advertise", n.Addr.ClusterAdvertise)
	}
	static := "# the harness's clients\n" + n.Spec.AdminKey + " admin\n"
	if n.Spec.SystemKey != "" {
		static += n.Spec.SystemKey + " system\n"
	}
	files := []File{{pass, []byte(n.Password + "\n")}, {keys, []byte(static)}}
	if len(n.Spec.SeedFile) > 0 {
		seed := n.conf("seed-admins.json")
		args, files = append(args, "--seed-file", seed), append(files, File{seed, n.Spec.SeedFile})
	}
	if n.TLS != nil {
		args = append(args, "--tls-cert", n.conf(cluster.FileClientCert), "--tls-key", n.conf(cluster.FileClientKey),
			"--tls-ca", n.conf(cluster.FileClientCA),
			"--cluster-tls-cert", n.conf(cluster.FileRouteCert), "--cluster-tls-key", n.conf(cluster.FileRouteKey),
			"--cluster-tls-ca", n.conf(cluster.FileRouteCA))
	}
	if n.Spec.Websocket {
		file := File{n.conf("nats.conf"), fmt.Appendf(nil, "websocket {listen: %q, no_tls: %t}\n", n.Addr.Websocket,
			n.TLS == nil)}
		args, files = append(args, "--config", file.Path), append(files, file)
	}
	if n.Addr.Leafnodes != "" {
		args = append(args, "--leafnode-listen", n.Addr.Leafnodes)
	}
	if len(n.Addr.FirstSite) > 0 {
		key := n.conf("site.nk")
		args, files = append(args, "--leafnode-remotes", strings.Join(n.Addr.FirstSite, ","), "--leafnode-nkey-file", key),
			append(files, File{key, n.Spec.SiteKey})
		if n.TLS != nil {
			args = append(args, "--leafnode-ca", n.conf(cluster.FileClientCA))
		}
	}
	return Command{Args: append(args, n.tuning()...), Env: []string{TestCluster},
		Files: append(files, n.TLS.files(n.ConfDir)...)}
}

// tuning returns the flags that a scenario or a comparison has chosen.
func (n Node) tuning() (args []string) {
	if b := n.Spec.Build; b.TakesFailoverAfter && b.FailoverAfter != 0 {
		args = []string{"--failover-after", b.FailoverAfter.String()}
	}
	return append(args, n.Spec.Flags...)
}

// clusterName differs between the sites: leaf nodes do not connect to a cluster of the same name.
func (n Node) clusterName() string {
	if len(n.Addr.FirstSite) > 0 {
		return "second"
	}
	return cmp.Or(n.site().Name, "unibus")
}

// Variables returns the environment of membershipd's other commands on the node's host: the node's
// settings, and how to reach it with its own key. args is the command line of the daemon.
func Variables(args []string) (env []string) {
	for i := 1; i+1 < len(args); i += 2 { // the first argument is "serve"
		name, value := strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(args[i], "--"), "-", "_")), args[i+1]
		env = append(env, "UNIBUS_"+name+"="+value)
		switch name {
		case "CLIENT_LISTEN":
			env = append(env, "UNIBUS_SERVER=nats://"+strings.Replace(value, "0.0.0.0", "127.0.0.1", 1))
		case "INTERNAL_ID_FILE":
			env = append(env, "UNIBUS_NKEY_FILE="+value)
		case "TLS_CA":
			env = append(env, "UNIBUS_CA="+value)
		}
	}
	return env
}

// Endpoints returns a node's URLs, from addresses that the harness can reach.
func Endpoints(s cluster.Spec, client, http, monitor string) cluster.Endpoints {
	e := cluster.Endpoints{Client: "nats://" + client, Monitor: "http://" + monitor}
	if s.Build.Kind == cluster.Membershipd {
		own := "http://" + http
		e.Live, e.Ready, e.Traffic, e.Status = own+"/livez", own+"/healthz", own+"/readyz", own+"/statusz"
	} else {
		e.Live, e.Ready = e.Monitor+"/", e.Monitor+"/healthz"
		if v := s.Build.Version; !s.FullHealth && release.Before(v, sinceHarmlessHealth) {
			e.Ready += "?js-server-only=true"
		}
	}
	return e
}

// Secret reports whether a file must not be collected as evidence: passwords, nkey seeds and
// private keys.
func Secret(name string) bool {
	switch path.Ext(name) {
	case ".pass", ".nk", ".seed", ".key", ".creds":
		return true
	}
	return path.Base(name) == "nats.conf" // contains the routes' password
}
