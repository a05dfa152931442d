package natsconf

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// replaced lists the settings that the backend writes itself, or that belong to the user's hosts.
var replaced = []string{
	"listen", "port", "host", "net", "client_advertise", "server_name", "http", "http_port", "monitor_port", "https",
	"https_port", "http_base_path", "store_dir", "storedir", "logfile", "log_file", "syslog", "remote_syslog", "pidfile",
	"pid_file", "ports_file_dir", "prof_port", "logfile_size_limit", "log_size_limit", "logfile_max_num", "log_max_num",
}

// replacedInside lists the same for blocks of settings.
var replacedInside = map[string][]string{
	"cluster": {"listen", "port", "host", "net", "cluster_advertise", "advertise", "no_advertise", "routes",
		"authorization"},
	"jetstream": {"store", "store_dir", "storedir"},
}

// leftOut lists other listeners, and connections that would leave the test cluster.
var leftOut = []string{"websocket", "ws", "mqtt", "ocsp", "ocsp_cache", "proxies", "proxy_protocol"}

// Links to other servers keep only these settings. None of them is an address.
var (
	keptOfGateway = []string{"reject_unknown", "reject_unknown_cluster", "connect_retries", "connect_backoff",
		"write_deadline", "write_timeout", "tls"}
	keptOfLeafnodes = []string{"authorization", "reconnect", "reconnect_delay", "reconnect_interval", "no_advertise",
		"min_version", "minimum_version", "compression", "isolate_leafnode_interest", "isolate", "write_deadline",
		"write_timeout", "tls", "remotes"}
	keptOfRemote = []string{"account", "no_randomize", "dont_randomize", "hub", "deny_imports", "deny_import",
		"deny_exports", "deny_export", "jetstream_cluster_migrate", "js_cluster_migrate", "compression",
		"first_info_timeout", "isolate_leafnode_interest", "isolate", "request_isolation", "disabled", "nkey"}
)

// Confine returns settings without what would tie a test to the user's hosts. Files that they name
// are relative to dir. The notes tell what was left out.
func Confine(settings cluster.Settings, dir string) (c *cluster.ServerConfig, notes []string) {
	s := lower(settings)
	for _, key := range replaced {
		delete(s, key)
	}
	for _, name := range []string{"cluster", "jetstream", "authorization"} {
		if block := lower(s[name]); block != nil {
			maps.DeleteFunc(block, func(key string, _ any) bool { return slices.Contains(replacedInside[name], key) })
			s[name] = block
		}
	}
	for _, key := range leftOut {
		if s[key] != nil {
			notes = append(notes, key+" is left out: the test cluster connects to nothing else")
			delete(s, key)
		}
	}
	rename(s, "leaf", "leafnodes")
	c = &cluster.ServerConfig{Settings: s, Gateway: only(s["gateway"], keptOfGateway)}
	var unread []string
	c.Leafnodes, unread = confineLeafnodes(s["leafnodes"], dir)
	notes = append(notes, unread...)
	for _, key := range []string{"gateway", "leafnodes"} {
		if s[key] != nil {
			notes = append(notes, key+" is left out, but for the links of the test's own topology")
		}
		delete(s, key)
	}
	return c, notes
}

func confineLeafnodes(v any, dir string) (l cluster.Settings, notes []string) {
	l = only(v, keptOfLeafnodes)
	if auth := lower(l["authorization"]); auth != nil {
		if auth["user"] != nil || auth["username"] != nil {
			moveUser(auth, "account")
		}
		l["authorization"] = auth
	}
	given, _ := l["remotes"].([]any)
	var remotes []any
	for i, r := range given {
		kept, unread := confineRemote(lower(r), dir)
		if remotes = append(remotes, kept); unread {
			notes = append(notes, fmt.Sprintf("the credentials of leaf remote %d are left out: they cannot be read", i+1))
		}
	}
	if delete(l, "remotes"); remotes != nil {
		l["remotes"] = remotes
	}
	return l, notes
}

// confineRemote keeps the login of a remote without its address: as "user" and "password", or as the
// content of "credentials". If those are unread, the link logs in as the test clients do.
func confineRemote(r cluster.Settings, dir string) (kept cluster.Settings, unread bool) {
	for old, name := range map[string]string{"local": "account", "url": "urls", "creds": "credentials", "seed": "nkey"} {
		rename(r, old, name)
	}
	kept = cluster.Settings{}
	maps.Copy(kept, only(r, keptOfRemote))
	for _, address := range list(r["urls"]) {
		if u, err := url.Parse(address); err == nil && u.User != nil {
			kept["user"] = u.User.Username()
			kept["password"], _ = u.User.Password()
		}
	}
	if file, ok := r["credentials"].(string); ok {
		content, err := os.ReadFile(below(dir, file))
		if err != nil {
			return kept, true
		}
		kept["credentials"] = string(content)
	}
	return kept, false
}

// lower copies a block with its keys in lower case, as nats-server reads them. It is nil for anything
// else.
func lower(v any) cluster.Settings {
	block, ok := v.(cluster.Settings)
	if !ok {
		return nil
	}
	s := cluster.Settings{}
	for _, key := range slices.Sorted(maps.Keys(block)) {
		s[strings.ToLower(key)] = block[key]
	}
	return s
}

func only(v any, keys []string) cluster.Settings {
	s := lower(v)
	maps.DeleteFunc(s, func(key string, _ any) bool { return !slices.Contains(keys, key) })
	return s
}

func rename(s cluster.Settings, old, name string) {
	if v, ok := s[old]; ok {
		s[name] = v
		delete(s, old)
	}
}

func below(dir, file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(dir, file)
}

// CheckChanges returns an error if a running node cannot be given these settings, because they belong
// to the test.
func CheckChanges(changes cluster.Settings) error {
	s := lower(changes)
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if slices.Contains(slices.Concat(replaced, leftOut, operatorKeys, resolverKeys), key) {
			return fmt.Errorf("%s cannot be changed: the test sets it, or leaves it out", key)
		}
		for _, inner := range replacedInside[key] {
			if _, ok := lower(s[key])[inner]; ok {
				return fmt.Errorf("%s.%s cannot be changed: the test sets it", key, inner)
			}
		}
	}
	return nil
}
