package launch

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/cluster"
)

// Settings of plain nats-server, with membershipd's values, so that the two are comparable.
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

// knows reports whether a release has the settings of a version. Only releases of v2 do.
func knows(release, since string) bool {
	if since == semver.MajorMinor(since) {
		release = semver.MajorMinor(release) // its release candidates count, too
	}
	return semver.Major(release) == "v2" && semver.Compare(release, since) >= 0
}

// settings are a configuration of nats-server.
type settings = map[string]any

// plain configures a release like membershipd: the same accounts for clients, sync policy and
// timeouts.
func (n Node) plain() (settings, error) {
	version := n.Spec.Build.Version
	if !knows(version, oldest) {
		return nil, fmt.Errorf("nats-server %q is not a release from %s on", version, oldest)
	}
	js := settings{"max_mem": 256 << 20, "max_file": 10 << 30}
	if knows(version, sinceSync) {
		js["sync_interval"] = n.sync()
	}
	sys, bus := settings{}, settings{"jetstream": "enabled", "users": []settings{{"nkey": n.Spec.AdminKey}}}
	if n.Spec.SystemKey != "" {
		sys["users"] = []settings{{"nkey": n.Spec.SystemKey}}
	}
	cluster := settings{"name": "unibus"}
	if knows(version, sinceRoutePing) {
		cluster["ping_interval"], cluster["ping_max"] = routePing, maxPings
	}
	if knows(version, sinceRouteDeadline) {
		cluster["write_deadline"] = writeDeadline
	}
	s := settings{
		"write_deadline": writeDeadline, "ping_interval": clientPing, "ping_max": maxPings,
		"authorization":      settings{"timeout": authSeconds},
		"lame_duck_duration": "30s", // SIGTERM does not use it; this is the minimum
		"jetstream":          js, "accounts": settings{"SYS": sys, "BUS": bus}, "system_account": "SYS", "cluster": cluster,
	}
	if n.TLS != nil {
		tls := settings{}
		if knows(version, sinceTLSVersion) {
			tls["min_version"] = "1.3"
		}
		s["tls"], cluster["tls"] = tls, tls
	}
	return s, nil
}

// natsServer completes the configuration of a release, or of a user. What a user's file does not
// set keeps nats-server's defaults.
func (n Node) natsServer() (Command, error) {
	var s settings
	if n.Spec.Config != nil {
		s = maps.Clone(n.Spec.Config.Settings)
		n.addUser(s)
	} else {
		var err error
		if s, err = n.plain(); err != nil {
			return Command{}, err
		}
	}
	s["server_name"], s["listen"], s["http"] = n.ID, n.Addr.Client, n.Addr.Monitor
	if n.Addr.ClientAdvertise != "" {
		s["client_advertise"] = n.Addr.ClientAdvertise
	}
	js := block(s["jetstream"])
	js["store_dir"] = n.DataDir
	s["jetstream"] = js
	if n.TLS == nil {
		delete(s, "tls")
	} else if s["tls"] != nil {
		s["tls"] = n.tls(s["tls"], cluster.FileClientCert, cluster.FileClientKey, cluster.FileClientCA)
	}
	if len(n.Addr.Routes) > 1 {
		s["cluster"] = n.routes(block(s["cluster"]))
	} else { // a cluster of one node never elects a meta leader
		delete(s, "cluster")
	}
	content, err := encode(s)
	if err != nil {
		return Command{}, err
	}
	conf := n.conf("nats.conf")
	return Command{Args: []string{"-c", conf}, Files: append([]File{{conf, content}}, n.TLS.files(n.ConfDir)...)}, nil
}

// routes adds addresses and credentials to the settings about routes.
func (n Node) routes(c settings) settings {
	c["listen"] = n.Addr.Cluster
	if c["name"] == nil {
		c["name"] = "chaos"
	}
	if n.Addr.ClusterAdvertise != "" {
		c["cluster_advertise"] = n.Addr.ClusterAdvertise
	}
	c["authorization"] = settings{"user": cluster.RouteUser, "password": n.Password, "timeout": authSeconds}
	if n.TLS == nil {
		delete(c, "tls")
	} else if c["tls"] != nil { // for routes the server always verifies both sides
		c["tls"] = n.tls(c["tls"], cluster.FileRouteCert, cluster.FileRouteKey, cluster.FileRouteCA)
	}
	var routes []string
	for _, r := range n.Addr.Routes {
		routes = append(routes, fmt.Sprintf("nats-route://%s:%s@%s", cluster.RouteUser, n.Password, r))
	}
	c["routes"] = routes
	return c
}

// tls has the test's certificates in the place of the user's.
func (n Node) tls(old any, cert, key, ca string) settings {
	s := settings{"cert_file": n.conf(cert), "key_file": n.conf(key), "ca_file": n.conf(ca), "timeout": tlsSeconds}
	if v := block(old)["min_version"]; v != nil {
		s["min_version"] = v
	}
	return s
}

// addUser gives the harness's clients a user with full rights in their account.
func (n Node) addUser(s settings) {
	c := n.Spec.Config
	if c.Open || c.Token != "" || c.Credentials != "" {
		return
	}
	add := func(parent settings, key string) {
		b := block(parent[key])
		users, _ := b["users"].([]any)
		b["users"] = append(slices.Clone(users), settings{"nkey": n.Spec.AdminKey})
		parent[key] = b
	}
	if c.Account == "" {
		add(s, "authorization")
		return
	}
	accounts := block(s["accounts"])
	add(accounts, c.Account)
	s["accounts"] = accounts
}

// block copies a block of settings. A word such as "enabled" in its place is an empty block.
func block(v any) settings {
	if m, ok := v.(settings); ok {
		return maps.Clone(m)
	}
	return settings{}
}

// encode writes settings in nats-server's syntax, which accepts JSON as values.
func encode(s settings) ([]byte, error) {
	var b bytes.Buffer
	for _, key := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(&b, "%s: ", key)
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false) // '>' is a wildcard
		if err := e.Encode(s[key]); err != nil {
			return nil, fmt.Errorf("encode %s: %w", key, err)
		}
	}
	return b.Bytes(), nil
}

// SyncPolicy returns the sync policy that the nodes really have, for evidence. Releases before
// v2.10 ignore the setting.
func SyncPolicy(spec cluster.Spec) string {
	if spec.Config != nil {
		js := block(spec.Config.Settings["jetstream"])
		for _, key := range []string{"sync_interval", "sync"} {
			if v := js[key]; v != nil {
				return fmt.Sprint(v)
			}
		}
		return defaultSync
	}
	if v := spec.Build.Version; spec.Build.Kind == cluster.NATSServer && semver.IsValid(v) && !knows(v, sinceSync) {
		return "the release's own interval: it cannot be set before " + sinceSync
	}
	return Node{Spec: spec}.sync()
}
