package launch

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// Settings of plain nats-server. The timeouts are short, so that it notices a fault within a scenario.
const (
	writeDeadline = "4s"
	clientPing    = "20s"
	routePing     = "1s"
	maxPings      = 2
	authSeconds   = 5
	tlsSeconds    = 5

	defaultSync = "2m, nats-server's default"
)

// The first versions of nats-server that know a setting.
const (
	oldest             = "v2.9" // that can be tested
	sinceSync          = "v2.10"
	sinceRoutePing     = "v2.10"
	sinceTLSVersion    = "v2.11" // earlier ones use TLS 1.3 anyway
	sinceRouteDeadline = "v2.12.1"

	sinceHarmlessHealth = "v2.11" // see cluster.Spec.FullHealth
)

// plain configures a release like membershipd: the same accounts for clients, and sync policy.
func (n Node) plain() (settings, error) {
	version := n.oldestBuild()
	if semver.Major(version) != "v2" || release.Before(version, oldest) {
		return nil, fmt.Errorf("nats-server %q is not a release from %s on", version, oldest)
	}
	js := settings{"max_mem": 256 << 20, "max_file": 10 << 30}
	if release.AtLeast(version, sinceSync) {
		js["sync_interval"] = n.sync()
	}
	accounts := settings{"SYS": settings{}, "BUS": settings{"jetstream": "enabled"}}
	cluster := settings{"name": "unibus"}
	if release.AtLeast(version, sinceRoutePing) {
		cluster["ping_interval"], cluster["ping_max"] = routePing, maxPings
	}
	if release.AtLeast(version, sinceRouteDeadline) {
		cluster["write_deadline"] = writeDeadline
	}
	s := settings{
		"write_deadline": writeDeadline, "ping_interval": clientPing, "ping_max": maxPings,
		"authorization":      settings{"timeout": authSeconds},
		"lame_duck_duration": "30s", // SIGTERM does not use it; this is the minimum
		"jetstream":          js, "accounts": accounts, "system_account": "SYS", "cluster": cluster,
	}
	if n.TLS != nil {
		tls := settings{}
		if release.AtLeast(version, sinceTLSVersion) {
			tls["min_version"] = "1.3"
		}
		s["tls"], cluster["tls"] = tls, tls
	}
	return s, nil
}

// oldestBuild is the version whose settings all builds of the run know: a node may get any of them.
func (n Node) oldestBuild() string {
	version := n.Spec.Build.Version
	for _, b := range n.Spec.Builds {
		if release.AtLeast(b.Version, oldest) && semver.Compare(b.Version, version) < 0 {
			version = b.Version
		}
	}
	return version
}

// config returns the user's configuration or the harness's own, with all changes. All of it passes the
// allow-list here, wherever it came from.
func (n Node) config() (*cluster.ServerConfig, error) {
	c := *configOf(n.Spec, n.ID)
	if n.Spec.ConfigOf(n.ID) == nil {
		var err error
		if c.Settings, err = n.plain(); err != nil {
			return nil, err
		}
	}
	all := cloneBlock(c.Settings)
	all["gateway"], all["leafnodes"] = c.Gateway, c.Leafnodes
	all, _ = natsconf.Confine(all)
	for _, changes := range append([]settings{n.Spec.Settings}, n.changes...) {
		changes, _ = natsconf.Confine(changes)
		all, _ = natsconf.Confine(cluster.Merged(all, changes))
	}
	c.Settings, c.Gateway, c.Leafnodes = all, cloneBlock(all["gateway"]), cloneBlock(all["leafnodes"])
	delete(all, "gateway")
	delete(all, "leafnodes")
	return &c, nil
}

// natsServer completes the configuration of a release, or of a user. What a user's file does not
// set keeps nats-server's defaults. The configuration is the first file.
func (n Node) natsServer() (Command, error) {
	c, err := n.config()
	if err != nil {
		return Command{}, err
	}
	s := cloneBlock(c.Settings)
	n.addLogins(s, c)
	n.identify(s)
	if c.Resolver != nil {
		s["resolver"] = cluster.Merged(c.Resolver, settings{"dir": path.Join(n.DataDir, "jwt")})
	}
	if n.TLS == nil {
		delete(s, "tls")
	} else if s["tls"] != nil {
		s["tls"] = n.tls(s["tls"], cluster.FileClientCert, cluster.FileClientKey, cluster.FileClientCA)
	}
	if len(n.Addr.Routes) > 1 || n.Addr.Gateway != "" {
		routes := n.peers(cloneBlock(s["cluster"]), n.Addr.Cluster, n.Addr.ClusterAdvertise)
		routes["routes"], s["cluster"] = urls("nats-route", n.peerLogin(), n.Addr.Routes), routes
	} else { // a cluster of one node never elects a meta leader
		delete(s, "cluster")
	}
	if n.Addr.Gateway != "" {
		s["gateway"] = n.gateway(c)
	}
	credentials, err := n.addLeafnodes(s, c)
	if err := cmp.Or(err, natsconf.CheckVariables(s)); err != nil {
		return Command{}, err
	}
	content, err := natsconf.Encode(s)
	if err != nil {
		return Command{}, err
	}
	conf := n.conf("nats.conf")
	return Command{Args: []string{"-c", conf},
		Files: slices.Concat([]File{{conf, content}}, credentials, n.TLS.files(n.ConfDir))}, nil
}

// identify adds the node's name, tags, addresses and folders.
func (n Node) identify(s settings) {
	s["server_name"], s["listen"], s["http"] = n.ID, n.Addr.Client, n.Addr.Monitor
	if n.Addr.ClientAdvertise != "" {
		s["client_advertise"] = n.Addr.ClientAdvertise
	}
	n.addTags(s)
	site, js := n.site(), cloneBlock(s["jetstream"])
	js["store_dir"] = n.DataDir
	if site.Domain != "" {
		js["domain"] = site.Domain
	}
	if s["jetstream"] = js; !site.HasJetStream() {
		disableJetStream(s)
	}
}

// peers adds the name, addresses and credentials that routes and gateways have in common.
func (n Node) peers(b settings, listen, advertise string) settings {
	b["name"], b["listen"] = cmp.Or(n.site().Name, asString(b["name"]), n.configuredName(), "chaos"), listen
	if advertise != "" {
		b["advertise"] = advertise
	}
	b["authorization"] = settings{"user": cluster.RouteUser, "password": n.Password, "timeout": authSeconds}
	if n.TLS == nil {
		delete(b, "tls")
	} else if b["tls"] != nil { // the server always verifies both sides
		b["tls"] = n.tls(b["tls"], cluster.FileRouteCert, cluster.FileRouteKey, cluster.FileRouteCA)
	}
	return b
}

// configuredName is the name that some node's configuration gives the cluster, or "". Often only the
// seed has it.
func (n Node) configuredName() (name string) {
	for _, id := range n.site().IDs() {
		name = cmp.Or(name, asString(cloneBlock(configOf(n.Spec, id).Settings["cluster"])["name"]))
	}
	return name
}

func (n Node) peerLogin() *url.Userinfo { return url.UserPassword(cluster.RouteUser, n.Password) }

func (n Node) gateway(c *cluster.ServerConfig) settings {
	g := n.peers(cloneBlock(c.Gateway), n.Addr.Gateway, n.Addr.GatewayAdvertise)
	var remotes []settings
	for _, other := range n.Addr.Gateways {
		remotes = append(remotes, settings{"name": other.Name, "urls": urls("nats", n.peerLogin(), other.Addresses)})
	}
	g["gateways"] = remotes
	return g
}

// tls has the test's certificates in the place of the user's.
func (n Node) tls(old any, cert, key, ca string) settings {
	return cluster.Merged(cloneBlock(old),
		settings{"cert_file": n.conf(cert), "key_file": n.conf(key), "ca_file": n.conf(ca), "timeout": tlsSeconds})
}

// SyncPolicy returns the sync policy that the nodes really have, for evidence. Releases before
// v2.10 ignore the setting.
func SyncPolicy(spec cluster.Spec) string {
	if v := cloneBlock(spec.Settings["jetstream"])["sync_interval"]; v != nil {
		return fmt.Sprint(v)
	}
	if spec.Config != nil {
		js := cloneBlock(spec.Config.Settings["jetstream"])
		for _, key := range []string{"sync_interval", "sync"} {
			if v := js[key]; v != nil {
				return fmt.Sprint(v)
			}
		}
		return defaultSync
	}
	if v := spec.Build.Version; spec.Build.Kind == cluster.NATSServer && release.Before(v, sinceSync) {
		return "the release's own interval: it cannot be set before " + sinceSync
	}
	return Node{Spec: spec}.sync()
}
