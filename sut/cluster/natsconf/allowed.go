package natsconf

import (
	"slices"
	"strings"
)

// schema is the allow-list for a block of settings, or for each block of a list. A node gets only what
// is kept here, and nothing that is kept is an address or a path.
//
// Each string lists keys. "a|b" is one setting with two names; the harness uses the first.
type schema struct {
	kept     string
	replaced string             // the test has values of its own
	leftOut  string             // other listeners, and what needs the user's hosts
	blocks   map[string]*schema // of keys that are kept; without one the whole value is
	entries  *schema            // of all values, if the user chooses the keys
}

const (
	listener = "listen port host|net "
	timing   = "ping_interval ping_max write_deadline write_timeout "
	login    = "user|username password|pass "

	certificates = "ca_file certs|certificates cert_store cert_match_by cert_match ca_certs_match " +
		"cert_match_skip_invalid "
	verification = "verify verify_and_map verify_cert_and_check_known_urls insecure pinned_certs ocsp_peer " +
		"cipher_suites allow_insecure_cipher_suites curve_preferences connection_rate_limit "
	handshakeFirst = "handshake_first|first|immediate "
)

var topLevel = &schema{
	kept: timing + `accounts allow_non_tls authorization cluster connect_error_reports debug default_js_domain
		default_sentinel disable_sublist_cache|no_sublist_cache feature_flags gateway jetstream lame_duck_duration
		lame_duck_grace_period leafnodes|leaf logtime logtime_utc mappings|maps max_closed_clients
		max_connections|max_conn max_control_line max_payload max_pending max_sub_tokens|max_subscription_tokens
		max_subscriptions|max_subs max_traced_msg_len no_auth_user no_fast_producer_stall
		no_system_account|no_system|no_sys_acc operator|operators|root|roots|root_operator|root_operators
		prof_block_rate reconnect_error_reports resolver|account_resolver|accounts_resolver resolver_pinned_accounts
		resolver_preload server_metadata server_tags system_account|system tls trace trace_headers trace_verbose
		trusted|trusted_keys allowed_algorithms max_connect_line`,
	replaced: listener + `client_advertise server_name http http_port|monitor_port https https_port http_base_path
		store_dir|storedir log_file|logfile`,
	leftOut: `websocket|ws mqtt ocsp ocsp_cache proxies proxy_protocol resolver_tls no_header_support syslog
		remote_syslog pid_file|pidfile ports_file_dir prof_port log_size_limit|logfile_size_limit
		log_max_num|logfile_max_num`,
	blocks: map[string]*schema{
		"accounts": {entries: accountBlock}, "authorization": authorizationBlock, "cluster": clusterBlock,
		"gateway": gatewayBlock, "jetstream": jetStreamBlock, "leafnodes": leafnodesBlock,
		"resolver": {kept: "type allow_delete hard_delete interval limit timeout", replaced: "dir", leftOut: "ttl"},
		"tls":      {kept: handshakeFirst + "min_version", replaced: linkTLS.replaced, leftOut: verification},
	},
}

var linkTLS = &schema{
	kept: "min_version", replaced: certificates + "cert_file key_file timeout", leftOut: verification + handshakeFirst,
}

var jetStreamBlock = &schema{
	kept: `enabled|enable strict sync_interval|sync max_mem|max_memory_store|max_mem_store max_file|max_file_store
		domain key|ek|encryption_key prev_key|prev_ek|prev_encryption_key cipher extension_hint limits unique_tag
		max_outstanding_catchup max_buffered_size max_buffered_msgs request_queue_limit info_queue_limit meta_compact
		meta_compact_size meta_compact_sync max_concurrent_io`,
	replaced: "store_dir|storedir|store",
	leftOut:  "tpm",
}

var clusterBlock = &schema{
	kept:     timing + "name tls connect_retries connect_backoff permissions pool_size accounts compression",
	replaced: listener + "advertise|cluster_advertise no_advertise routes authorization",
	blocks:   map[string]*schema{"tls": linkTLS},
}

var gatewayBlock = &schema{
	kept:     timing + "tls connect_retries connect_backoff reject_unknown|reject_unknown_cluster",
	replaced: listener + "name advertise authorization gateways",
	blocks:   map[string]*schema{"tls": linkTLS},
}

var leafnodesBlock = &schema{
	kept: timing + `authorization remotes tls reconnect|reconnect_delay|reconnect_interval dial_timeout no_advertise
		min_version|minimum_version compression isolate_leafnode_interest|isolate`,
	replaced: listener + "advertise|leafnode_advertise",
	blocks: map[string]*schema{"tls": linkTLS, "remotes": remoteBlock, "authorization": {
		kept: login + "nkey timeout users account", leftOut: "proxy_required",
		blocks: map[string]*schema{"users": userBlock},
	}},
}

// remoteBlock also keeps the login as [keepRemoteLogins] writes it.
var remoteBlock = &schema{
	kept: `user password credentials|creds nkey|seed account|local no_randomize|dont_randomize hub
		deny_imports|deny_import deny_exports|deny_export jetstream_cluster_migrate|js_cluster_migrate compression
		first_info_timeout dial_timeout isolate_leafnode_interest|isolate request_isolation disabled
		ignore_discovered_servers`,
	replaced: "urls|url tls",
	leftOut: `proxy ws_compress|ws_compression|websocket_compress|websocket_compression
		ws_no_masking|websocket_no_masking`,
}

var authorizationBlock = &schema{
	kept:    login + "token timeout users default_permissions|default_permission|permissions auth_callout|auth_hook",
	leftOut: "proxy_required",
	blocks: map[string]*schema{
		"users": userBlock, "auth_callout": {kept: "issuer account|acc auth_users|users xkey|key allowed_accounts"},
	},
}

var userBlock = &schema{
	kept: login + `nkey account permissions|permission|authorization
		allowed_connection_types|connection_types|clients`,
	leftOut: "proxy_required",
}

var accountBlock = &schema{
	kept: "nkey imports exports jetstream users default_permissions mappings|maps limits msg_trace|trace_dest",
	blocks: map[string]*schema{"users": userBlock, "jetstream": {
		kept: `max_mem|max_memory|mem|memory max_file|max_store|max_disk|store|disk max_streams|streams
			max_consumers|consumers max_bytes_required|max_stream_bytes|max_bytes max_ack_pending cluster_traffic
			memory_max_stream_bytes|mem_max_stream_bytes disk_max_stream_bytes|store_max_stream_bytes`,
	}},
}

// fate is what a test does with a setting.
type fate int

const (
	kept fate = iota
	replaced
	leftOut
	unknown
)

// lookUp returns the harness's name of a key, its fate, and the schema of its value. A nil schema
// keeps everything as it is.
func (s *schema) lookUp(key string) (string, fate, *schema) {
	switch {
	case s == nil:
		return key, kept, nil
	case s.entries != nil:
		return key, kept, s.entries
	}
	for f, keys := range []string{kept: s.kept, replaced: s.replaced, leftOut: s.leftOut} {
		if name := nameIn(keys, key); name != "" {
			return name, fate(f), s.blocks[name]
		}
	}
	return key, unknown, nil
}

// nameIn returns the first name of a key in a list, or "". Letter case does not count.
func nameIn(keys, key string) string {
	key = strings.ToLower(key)
	for setting := range strings.FieldsSeq(keys) {
		if names := strings.Split(setting, "|"); slices.Contains(names, key) {
			return names[0]
		}
	}
	return ""
}
