package settings

import (
	"math"
	"strings"
	"time"
)

// The daemon accepts a configuration file in nats-server's format, but not every setting is safe for its embedded
// server. This file has a rule for every key of that format. The main kinds of rule are:
//
//	serverSetting  the embedded server gets the setting unchanged
//	daemonSetting  the daemon reads the setting from File.Options, and decides what to do with it
//	refused        the setting is an error, unless its value is one that is listed after the reason
//
// In a table key, spaces separate settings that share a rule, and "|" separates the aliases of one setting.
// TestEveryKeyOfTheServerHasARule compares the tables with nats-server's source.
//
// For example, "max_connections|max_conn": daemonSetting.between(16, ...) is one setting with two spellings, which the
// daemon reads, and which must be at least 16. minLimit also accepts 0 and -1, which mean the default or no limit.
// newIn marks a key that nats-server has only from the given release on. refused(why, false) rejects a setting unless
// it is false. The rules text and boolean check only the type, secret is text that is never printed, and block
// introduces nested keys; see rule.go.
//
// The reasons mention the control plane, which is the daemon's own buckets and API, and the firewall, which sits
// between each client and the embedded server and checks what the client sends.

// Reasons that several rules share, and the keys of a listen address.
const (
	usersMsg  = `the daemon keeps users and their rights itself: put them into an access file for "membershipd apply"`
	logMsg    = "the daemon logs to its standard error, with the time: see --log-format"
	tlsMsg    = "the daemon speaks TLS 1.3 with Go's ciphers and curves, and one certificate from a file"
	ocspMsg   = "the daemon asks no OCSP responder: disable the user, or replace the CA"
	neededMsg = "the control plane needs that"
	shortMsg  = "healthy clients would lose their connections"
	addrKeys  = "listen port host|net " // ends with a space, so that more keys can be appended
)

var (
	timeout = daemonSetting.minDuration(100*time.Millisecond, shortMsg)
	count   = serverSetting.between(0, math.MaxInt32, "want a number from 0 on")
	enabled = refused("the control plane is stored in JetStream", true, "enabled", "enable")
)

var topLevel = keys{
	addrKeys +
		"client_advertise server_name store_dir|storedir http http_port|monitor_port lame_duck_duration": daemonSetting,

	"max_payload":                daemonSetting.between(64<<10, 64<<20, "want 64KB to 64MB"),
	"max_control_line":           daemonSetting.between(1<<10, 32<<10, "want 1KB to 32KB"),
	"max_connections|max_conn":   daemonSetting.between(16, math.MaxInt32, "want at least 16: "+neededMsg),
	"max_subscriptions|max_subs": daemonSetting.minLimit(16, neededMsg),
	"max_pending":                serverSetting.between(8<<20, math.MaxInt64, "want at least 8MB; a role can have less"),

	"max_sub_tokens|max_subscription_tokens": serverSetting.minLimit(16, neededMsg),

	"ping_interval write_deadline": serverSetting.minDuration(100*time.Millisecond, shortMsg),

	"ping_max max_closed_clients connect_error_reports reconnect_error_reports prof_block_rate": count,

	"server_tags server_metadata http_base_path pid_file|pidfile lame_duck_grace_period": serverSetting,
	"debug no_fast_producer_stall disable_sublist_cache|no_sublist_cache":                serverSetting,

	"jetstream":    {block: jetStream, check: enabled.check},
	"cluster":      block(cluster),
	"websocket|ws": block(websocket),
	"tls":          tls(keys{"ca_file": text, "verify": boolean, "timeout": timeout}),
	"authorization": block(keys{
		"timeout": timeout,
		"user|username pass|password token users default_permission|default_permissions|permissions " +
			"auth_callout|auth_hook proxy_required": refused(usersMsg),
	}),

	"accounts default_sentinel operator|operators|root|roots|root_operator|root_operators trusted|trusted_keys " +
		"resolver|account_resolver|accounts_resolver resolver_tls resolver_preload " +
		"resolver_pinned_accounts": refused(usersMsg),
	"system_account|system no_system_account|no_system|no_sys_acc": refused(
		`the system account is SYS: list a key with "system" in --static-keys-file`, "sys", false),
	"no_auth_user": refused("every client must log in"),
	"mqtt": refused("MQTT clients cannot sign the nonce of a login. nats-server keeps their sessions, retained " +
		"messages and wills past the firewall, where a loss of rights does not reach them"),
	"gateway":        refused("clients of another cluster would pass no firewall: mirror streams with --leafnode-listen"),
	"leafnodes|leaf": refused("clients of a leaf node would pass no firewall: mirror streams with --leafnode-listen"),
	"mappings|maps": refused("a message would reach another subject than the one that the firewall has checked: " +
		"use the subject transform of a stream"),
	"default_js_domain": refused("requests to JetStream would leave this cluster"),
	"feature_flags":     refused("they change subjects that the rules name, and records that a repair reads"),
	"no_header_support": refused("the control API learns its caller from a header", false),
	"proxy_protocol proxies": refused(
		"a client could claim any address, and the firewall limits connections by address", false),
	"allow_non_tls":    refused("with a certificate, every client must use TLS", false),
	"ocsp ocsp_cache":  refused(ocspMsg, false),
	"write_timeout":    refused("the firewall cannot go on with a write that has timed out", "close", "default"),
	"https https_port": refused("the monitoring port has neither TLS nor a login: keep it on loopback, behind a proxy"),
	"prof_port":        refused("the port has no login: ask the system account for profiles", int64(0)),
	"ports_file_dir":   refused("the daemon takes no random ports, and nats-server does not know all of them"),

	"max_connect_line":   refused("the firewall limits CONNECT like other lines: see max_control_line").newIn("v2.15.4"),
	"allowed_algorithms": refused("the daemon checks logins itself, and its nkeys are Ed25519").newIn("v2.15.4"),

	"trace trace_verbose trace_headers max_traced_msg_len": refused("users' messages would be in the log", false),

	"log_file|logfile logfile_size_limit|log_size_limit logfile_max_num|log_max_num syslog remote_syslog": refused(
		logMsg, false),
	"logtime":     refused(logMsg, true),
	"logtime_utc": refused("set the variable TZ=UTC", false),
}

var jetStream = keys{
	"store_dir|storedir|store sync_interval|sync cipher":             daemonSetting,
	"max_memory_store|max_mem_store|max_mem max_file_store|max_file": daemonSetting,
	"key|ek|encryption_key prev_key|prev_ek|prev_encryption_key":     secret,

	"strict unique_tag max_outstanding_catchup max_buffered_size":        serverSetting,
	"meta_compact meta_compact_size meta_compact_sync max_concurrent_io": serverSetting,
	"max_buffered_msgs request_queue_limit info_queue_limit":             serverSetting.minLimit(1000, neededMsg),
	"limits": block(keys{
		"max_ack_pending max_request_batch":   serverSetting,
		"max_ha_assets default_max_consumers": serverSetting.minLimit(32, neededMsg),
		"duplicate_window":                    serverSetting.minDuration(2*time.Minute, neededMsg),
		"batch": block(keys{
			"max_inflight_per_stream max_inflight_total": count,

			"max_msgs": serverSetting.minLimit(1000, "an import of users is a batch"),
			"timeout":  serverSetting.minDuration(time.Second, "an import of users is a batch"),
		}),
	}),

	"enabled|enable": enabled,
	"domain":         refused("requests to $JS.DOMAIN.API would pass the firewall unchecked", ""),
	"extension_hint": refused("JetStream does not extend to other sites", "no_extend"),
	"tpm":            refused("the daemon must know the key to verify and repair the store: use key"),
}

var cluster = keys{
	addrKeys + "name advertise|cluster_advertise": daemonSetting,
	"no_advertise connect_retries compression":    serverSetting,

	"routes": rule{}.with(func(v any) bool {
		all, ok := texts(v)
		return ok && !strings.Contains(strings.Join(all, ""), "@")
	}, "want a list of URLs without a user and a password: see --cluster-pass-file"),
	"tls": tls(keys{"ca_file": text, "timeout": timeout, "verify": refused("nodes always verify each other", true)}),

	"authorization":      refused("the password of the routes is in --cluster-pass-file"),
	"permissions":        refused("the control plane needs every subject on every node"),
	"pool_size accounts": refused("the daemon's health checks and repairs rely on the default routes"),
	"ping_interval ping_max write_deadline write_timeout connect_backoff": refused(
		"the health checks must notice within seconds that a node is lost, or back", false),
}

var websocket = keys{
	addrKeys + "advertise no_tls same_origin compression|compress headers":     daemonSetting,
	"allowed_origins|allowed_origin|allow_origins|allow_origin|origins|origin": daemonSetting,

	"handshake_timeout": timeout,
	"tls": tls(keys{
		"ca_file verify": refused("websockets ask for the same certificates as the client port: see --tls-client-auth"),
		"timeout":        refused("use handshake_timeout"),
	}),
	"ping_interval": refused("ping_interval at the top of the file holds for all clients"),
	"authorization|authentication no_auth_user jwt_cookie user_cookie pass_cookie token_cookie": refused(
		"websocket clients log in like all others, with an nkey or a token in CONNECT"),
}

// tls returns the rule for a tls block: k plus the keys that all listeners have in common.
func tls(k keys) rule {
	k["cert_file key_file"] = text
	k["min_version"] = refused(tlsMsg, "1.3")
	k["cipher_suites allow_insecure_cipher_suites curve_preferences certs|certificates cert_store cert_match "+
		"cert_match_by cert_match_skip_invalid ca_certs_match"] = refused(tlsMsg, false)
	k["insecure pinned_certs verify_cert_and_check_known_urls"] = refused(
		"the daemon verifies certificates by their CA", false)
	k["verify_and_map"] = refused("a certificate names no user: clients log in with an nkey or a token", false)
	k["ocsp_peer"] = refused(ocspMsg, false)
	k["handshake_first|first|immediate"] = refused("the daemon's commands and nodes expect INFO first", false)
	k["connection_rate_limit"] = refused("the firewall limits the connections of each address instead", int64(0))
	return block(k)
}
