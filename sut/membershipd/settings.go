package membershipd

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/settings"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file merges a configuration file in nats-server's syntax into a Config. Many settings have an equivalent flag.
// The file overrides a flag's default, but if the user set the flag to a different value, that is an error: neither
// source silently wins. Errors are collected in the settings.File, so that the user sees them all at once.

// ReadSettings merges the settings from a file in nats-server's syntax into c; see docs/configure.md. Call it
// after all other fields are set.
//
// The given function reports whether the user explicitly set a flag of "serve", in which case the file must not
// contradict the flag. It may be nil if no flags were set. The error lists every rejected setting.
func (c *Config) ReadSettings(path string, given func(flag string) bool) error {
	f, err := settings.Read(path)
	if err == nil {
		c.file = f
		m := settingsMerger{File: f, c: c, given: given}
		m.node()
		m.certificates()
		m.store()
		m.limits()
		m.websocket()
		err = f.Err()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

// Settings returns the names of the settings that ReadSettings accepted, without their values, and any warnings about
// them.
func (c Config) Settings() (names, warnings []string) {
	return c.settings().Names(), c.settings().Warnings
}

func (c Config) logSettings(log *slog.Logger) {
	names, warnings := c.Settings()
	if len(names) > 0 {
		log.Info("using settings from the configuration file", "settings", strings.Join(names, " "))
	}
	for _, w := range warnings {
		log.Warn(w)
	}
}

// settingsMerger copies file settings that have an equivalent flag into a Config, and rejects conflicting settings.
type settingsMerger struct {
	// File has the values as nats-server parsed them, in Options. Has reports whether a setting was accepted, and
	// Mentions whether it appears at all. Refuse adds an error only if the file mentions the setting, so an
	// unconditional call means "this setting is not allowed here".
	*settings.File
	c     *Config
	given func(flag string) bool
}

// merge sets *field to value if the file has any of the named settings. It records an error instead if the user set
// the flag to a different value.
func merge[T comparable](m settingsMerger, field *T, value T, flag string, names ...string) {
	switch i := slices.IndexFunc(names, m.Has); {
	case i < 0: // the file does not set it
	case m.given != nil && m.given(flag) && *field != value:
		m.Refuse(names[i], "the file says %v, but --%s or its variable says %v: keep one", value, flag, *field)
	default:
		*field = value
	}
}

// address merges a listen address. The file can give it either as one setting (whole, such as "listen") or as separate
// settings (parts, such as "host" and "port"). A part that the file omits keeps its value from *field.
func (m settingsMerger) address(field *string, host string, port int, flag, whole string, parts ...string) {
	if i := slices.IndexFunc(parts, m.Has); i >= 0 && m.Has(whole) {
		m.Refuse(parts[i], "%s sets the same: keep one", whole)
	}
	oldHost, oldPort, _ := splitAddress(*field) // Config.Check reports an invalid address
	address := net.JoinHostPort(anyHost(cmp.Or(host, oldHost)), strconv.Itoa(cmp.Or(port, oldPort)))
	if address == anyHost("")+*field { // anyHost("") is "0.0.0.0"
		return // ":4222" and "0.0.0.0:4222" are the same address
	}
	names := append([]string{whole}, parts...)
	if _, _, err := splitAddress(address); err == nil {
		merge(m, field, address, flag, names...)
	} else if i := slices.IndexFunc(names, m.Has); i >= 0 {
		m.Refuse(names[i], "%v", err)
	}
}

func (m settingsMerger) node() {
	c, o := m.c, &m.Options
	merge(m, &c.Name, o.ServerName, "name", "server_name")
	merge(m, &c.ClusterName, o.Cluster.Name, "cluster-name", "cluster.name")
	for setting, name := range map[string]string{"server_name": o.ServerName, "cluster.name": o.Cluster.Name} {
		if m.Has(setting) && !streams.ValidName(name) {
			m.Refuse(setting, "want letters, digits, '-' and '_', at most 63")
		}
	}
	m.address(&c.ClientListen, o.Host, o.Port, "client-listen", "listen", "port", "host")
	m.address(&c.ClusterListen, o.Cluster.Host, o.Cluster.Port, "cluster-listen", "cluster.listen", "cluster.port",
		"cluster.host")
	monitor := o.HTTPHost
	// As in nats-server, the monitoring port defaults to the client port's host. It has no authentication, so it must
	// not be exposed more widely than the client port.
	if c.MonitorListen == "" {
		clients, _, _ := splitAddress(c.ClientListen)
		monitor = cmp.Or(monitor, clients)
	}
	m.address(&c.MonitorListen, monitor, o.HTTPPort, "monitor-listen", "http", "http_port")
	merge(m, &c.ClientAdvertise, withPort(o.ClientAdvertise, c.ClientListen), "client-advertise", "client_advertise")
	merge(m, &c.ClusterAdvertise, withPort(o.Cluster.Advertise, c.ClusterListen), "cluster-advertise",
		"cluster.advertise")
	merge(m, &c.LameDuck, o.LameDuckDuration, "lame-duck", "lame_duck_duration")
	if m.Has("cluster.routes") {
		// merge needs comparable values, so the lists are merged as canonical strings.
		routes := routeList(c.Routes)
		merge(m, &routes, routeList(m.Texts("cluster.routes")), "routes", "cluster.routes")
		c.Routes = ParseRoutes(routes)
	}
}

// withPort adds the port of address to host, unless host is empty or already has a port.
func withPort(host, address string) string {
	if _, _, err := net.SplitHostPort(host); err == nil || host == "" {
		return host
	}
	_, port, _ := net.SplitHostPort(address) // Config.Check reports an invalid address
	return net.JoinHostPort(host, port)
}

// routeList returns a canonical form of a list of routes, so that lists can be compared regardless of order and URL
// scheme.
func routeList(urls []string) string {
	var hosts []string
	for _, u := range urls {
		if _, host, ok := strings.Cut(u, "://"); ok {
			u = host
		}
		hosts = append(hosts, strings.Trim(u, " /"))
	}
	slices.Sort(hosts)
	return strings.Join(hosts, ",")
}

func (m settingsMerger) certificates() {
	c := m.c
	file := func(field *string, flag, name string) {
		merge(m, field, settings.Value[string](m.File, name), flag, name)
	}
	file(&c.TLSCert, "tls-cert", "tls.cert_file")
	file(&c.TLSKey, "tls-key", "tls.key_file")
	file(&c.TLSCA, "tls-ca", "tls.ca_file")
	file(&c.ClusterTLSCert, "cluster-tls-cert", "cluster.tls.cert_file")
	file(&c.ClusterTLSKey, "cluster-tls-key", "cluster.tls.key_file")
	file(&c.ClusterTLSCA, "cluster-tls-ca", "cluster.tls.ca_file")
	// These two have no flag.
	file(&c.WebsocketTLSCert, "", "websocket.tls.cert_file")
	file(&c.WebsocketTLSKey, "", "websocket.tls.key_file")
	auth := certs.ClientAuthNone
	if settings.Value[bool](m.File, "tls.verify") {
		auth = certs.ClientAuthVerify
	}
	merge(m, &c.TLSClientAuth, auth, "tls-client-auth", "tls.verify")
}

func (m settingsMerger) store() {
	c, o := m.c, &m.Options
	merge(m, &c.DataDir, o.StoreDir, "data-dir", "jetstream.store_dir", "store_dir")
	merge(m, &c.MaxMemory, o.JetStreamMaxMemory, "max-memory", "jetstream.max_memory_store")
	merge(m, &c.MaxStore, o.JetStreamMaxStore, "max-store", "jetstream.max_file_store")
	sync := o.SyncInterval.String()
	if o.SyncAlways {
		sync = SyncAlways
	} else if d, err := spelling.ParseDuration(c.Sync); err == nil && d == o.SyncInterval {
		sync = c.Sync // the same duration, perhaps spelled differently, is no conflict
	}
	merge(m, &c.Sync, sync, "sync", "jetstream.sync_interval")
	if m.Mentions("jetstream.key") {
		c.Encryption = Encryption{Key: o.JetStreamKey, PrevKey: o.JetStreamOldKey, Cipher: o.JetStreamCipher}
	} else {
		m.Refuse("jetstream.cipher", "without jetstream.key the store is not encrypted")
		m.Refuse("jetstream.prev_key", "needs jetstream.key: an encrypted store stays encrypted")
	}
}

// limits rejects values with which the node could not operate, and warns about risky ones.
func (m settingsMerger) limits() {
	c, o := m.c, &m.Options
	tagged := slices.ContainsFunc(o.Tags, func(tag string) bool { return strings.HasPrefix(tag, o.JetStreamUniqueTag) })
	for _, s := range []struct {
		name  string
		wrong bool
		why   string
	}{
		{"jetstream.max_memory_store", c.MaxMemory < 1<<20, "want at least 1MB"},
		{"jetstream.max_file_store", c.MaxStore < minMaxStore, "want at least 512MB, for the control plane"},
		{"jetstream.sync_interval", o.SyncInterval <= 0, "want always, or a duration such as \"2m\""},
		{"jetstream.unique_tag", !tagged, "none of server_tags begins like this: the node would get no replica"},
		{"server_tags", o.Tags.Contains("!jetstream"), "with !jetstream the node would get no replica of the control plane"},
		{"max_pending", o.MaxPending < int64(o.MaxPayload), "want at least max_payload"},
		{"lame_duck_duration", c.LameDuck > maxLameDuck, "want at most " + maxLameDuck.String()},
		// Lame duck mode first moves leaders (leaderTransfer), and closes the clients only after the grace period.
		{"lame_duck_grace_period", o.LameDuckGracePeriod >= max(c.LameDuck-leaderTransfer, minClientMove),
			"must end more than a second before lame_duck_duration, which is " + c.LameDuck.String()},
	} {
		if s.wrong && m.Has(s.name) {
			m.Refuse(s.name, "%s", s.why)
		}
	}
	// A route's pongs queue behind a large message, and the route closes after routeMaxPingsOut unanswered pings.
	if o.MaxPayload > server.MAX_PAYLOAD_MAX_SIZE {
		m.Warn("max_payload", "a route can count as lost if a large message blocks it for %s",
			routeMaxPingsOut*routePingInterval)
	}
	if limit := c.maxConnections(); o.MaxConn > limit {
		m.Warn("max_connections", "the node takes %d, half of its limit of open files", limit)
	}
	if o.JetStreamLimits.MaxAckPending > 0 && c.LeafnodeListen != "" {
		m.Warn("jetstream.limits.max_ack_pending", "also holds for the consumers that feed mirrors at other sites")
	}
}

func (m settingsMerger) websocket() {
	w := m.Options.Websocket
	// There is no flag for this address, so this only validates it.
	m.address(new(string), w.Host, w.Port, "", "websocket.listen", "websocket.port", "websocket.host")
	if !slices.ContainsFunc([]string{"websocket.listen", "websocket.port", "websocket.host"}, m.Mentions) {
		m.Refuse("websocket", "needs a port")
	}
	if m.c.plainWebsocket() {
		m.Warn("websocket.no_tls", "messages cross the network in plain text")
	}
	if w.NoTLS {
		m.Refuse("websocket.tls", "contradicts no_tls: keep one")
	} else if (m.c.WebsocketTLSCert == "") != (m.c.WebsocketTLSKey == "") {
		m.Refuse("websocket.tls", "needs both cert_file and key_file")
	}
}

// plainWebsocket reports whether other hosts can reach a websocket port without TLS.
func (c Config) plainWebsocket() bool {
	w := &c.settings().Options.Websocket
	return w.NoTLS && !isLoopback(w.Host)
}
