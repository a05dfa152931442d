package natsconf

import (
	"slices"
	"strings"
)

// This file is the allow-list of nats-server settings. A user's configuration may name production hosts and files,
// which a node under test must never touch. Nodes therefore get only the settings listed as kept, none of which is
// an address or a path. The one exception is an unlisted setting whose value is a boolean, a number or a duration:
// see isHarmlessScalar.

// schema is the allow-list for a block of settings, or for each block in a list.
//
// Each string is a list of keys, separated by white space. "a|b" is one setting with two names. The first is its
// canonical name, which the harness uses.
type schema struct {
	kept     string             // passed on to the node
	replaced string             // the harness supplies its own value
	leftOut  string             // dropped: other listeners, and settings that need the user's hosts
	blocks   map[string]*schema // by kept key; a value without a schema is kept whole
	entries  *schema            // for every value of a block with user-chosen keys, such as accounts
}

// Key lists that several blocks share.
const (
	listenerKeys = "listen port host|net "
	timingKeys   = "ping_interval ping_max write_deadline write_timeout "
	loginKeys    = "user|username password|pass "

	certificateKeys = "ca_file certs|certificates cert_store cert_match_by cert_match ca_certs_match " +
		"cert_match_skip_invalid "
	verificationKeys = "verify verify_and_map verify_cert_and_check_known_urls insecure pinned_certs ocsp_peer " +
		"cipher_suites allow_insecure_cipher_suites curve_preferences connection_rate_limit "
	handshakeFirstKeys = "handshake_first|first|immediate "
)

// topLevelSchema is the schema of a whole configuration file.
var topLevelSchema = &schema{
	kept: timingKeys + `accounts allow_non_tls authorization cluster connect_error_reports debug default_js_domain
		default_sentinel disable_sublist_cache|no_sublist_cache feature_flags gateway jetstream lame_duck_duration
		lame_duck_grace_period leafnodes|leaf logtime logtime_utc mappings|maps max_closed_clients
		max_connections|max_conn max_control_line max_payload max_pending max_sub_tokens|max_subscription_tokens
		max_subscriptions|max_subs max_traced_msg_len no_auth_user no_fast_producer_stall
		no_system_account|no_system|no_sys_acc operator|operators|root|roots|root_operator|root_operators
		prof_block_rate reconnect_error_reports resolver|account_resolver|accounts_resolver resolver_pinned_accounts
		resolver_preload server_metadata server_tags system_account|system tls trace trace_headers trace_verbose
		trusted|trusted_keys allowed_algorithms max_connect_line`,
	replaced: listenerKeys + `client_advertise server_name http http_port|monitor_port https https_port http_base_path
		store_dir|storedir log_file|logfile`,
	leftOut: `websocket|ws mqtt ocsp ocsp_cache proxies proxy_protocol resolver_tls no_header_support syslog
		remote_syslog pid_file|pidfile ports_file_dir prof_port log_size_limit|logfile_size_limit
		log_max_num|logfile_max_num`,
	blocks: map[string]*schema{
		"accounts": {entries: accountBlock}, "authorization": authorizationBlock, "cluster": clusterBlock,
		"gateway": gatewayBlock, "jetstream": jetStreamBlock, "leafnodes": leafnodesBlock,
		"resolver": {kept: "type allow_delete hard_delete interval limit timeout", replaced: "dir", leftOut: "ttl"},
		"tls":      {kept: handshakeFirstKeys + "min_version", replaced: linkTLSSchema.replaced, leftOut: verificationKeys},
	},
}

// linkTLSSchema is the schema of the tls block of routes, gateways and leaf connections.
var linkTLSSchema = &schema{
	kept:     "min_version",
	replaced: certificateKeys + "cert_file key_file timeout",
	leftOut:  verificationKeys + handshakeFirstKeys,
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
	kept:     timingKeys + "name tls connect_retries connect_backoff permissions pool_size accounts compression",
	replaced: listenerKeys + "advertise|cluster_advertise no_advertise routes authorization",
	blocks:   map[string]*schema{"tls": linkTLSSchema},
}

var gatewayBlock = &schema{
	kept:     timingKeys + "tls connect_retries connect_backoff reject_unknown|reject_unknown_cluster",
	replaced: listenerKeys + "name advertise authorization gateways",
	blocks:   map[string]*schema{"tls": linkTLSSchema},
}

var leafnodesBlock = &schema{
	kept: timingKeys + `authorization remotes tls reconnect|reconnect_delay|reconnect_interval dial_timeout no_advertise
		min_version|minimum_version compression isolate_leafnode_interest|isolate`,
	replaced: listenerKeys + "advertise|leafnode_advertise",
	blocks: map[string]*schema{"tls": linkTLSSchema, "remotes": remoteBlock, "authorization": {
		kept: loginKeys + "nkey timeout users account", leftOut: "proxy_required",
		blocks: map[string]*schema{"users": userBlock},
	}},
}

// remoteBlock is the schema of a leaf node remote. Its keys user and password are not nats-server settings:
// [reader.keepRemoteLogins] extracts them from the remote's URLs.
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
	kept:    loginKeys + "token timeout users default_permissions|default_permission|permissions auth_callout|auth_hook",
	leftOut: "proxy_required",
	blocks: map[string]*schema{
		"users": userBlock, "auth_callout": {kept: "issuer account|acc auth_users|users xkey|key allowed_accounts"},
	},
}

var userBlock = &schema{
	kept: loginKeys + `nkey account permissions|permission|authorization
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

// treatment says what the harness does with a setting. The values match the fields of [schema], and unknown is for
// a key that the schema does not list.
type treatment int

const (
	settingKept treatment = iota
	settingReplaced
	settingDropped
	settingUnknown
)

// lookUp returns a key's canonical name, its treatment, and the schema of its value. A nil schema keeps every key
// unchanged.
func (s *schema) lookUp(key string) (string, treatment, *schema) {
	switch {
	case s == nil:
		return key, settingKept, nil
	case s.entries != nil:
		return key, settingKept, s.entries
	}
	for treat, keys := range []string{settingKept: s.kept, settingReplaced: s.replaced, settingDropped: s.leftOut} {
		if name := canonicalName(keys, key); name != "" {
			return name, treatment(treat), s.blocks[name]
		}
	}
	return key, settingUnknown, nil
}

// canonicalName returns the canonical name of key if the key list contains it, and "" otherwise. The match is
// case-insensitive.
func canonicalName(keys, key string) string {
	key = strings.ToLower(key)
	for setting := range strings.FieldsSeq(keys) {
		if names := strings.Split(setting, "|"); slices.Contains(names, key) {
			return names[0]
		}
	}
	return ""
}
