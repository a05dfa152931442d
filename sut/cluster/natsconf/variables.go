package natsconf

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/cluster"
)

// unset is the parser's message for a variable that neither the file nor the environment has.
var unset = regexp.MustCompile(`variable reference for '([^']+)' on line \d+ can not be found`)

// parsing guards the environment while [parse] changes it.
var parsing sync.Mutex

// parse reads a file. A variable that is not set becomes a placeholder: only the servers' hosts may
// have it, and often it is in a setting that the test replaces, as in 'server_name: $HOSTNAME'. The
// parser looks in the environment, so the placeholder is there while it works.
func parse(path string) (settings cluster.Settings, err error) {
	parsing.Lock()
	defer parsing.Unlock()
	var missing []string
	for {
		settings, err = conf.ParseFileWithChecks(path)
		if err == nil {
			return unwrapBlock(settings, isTopLevelSetting), nil
		}
		found := unset.FindStringSubmatch(err.Error())
		if found == nil || slices.Contains(missing, found[1]) {
			return nil, err
		}
		name := found[1]
		if err := os.Setenv(name, placeholderStart+name+placeholderEnd); err != nil {
			return nil, fmt.Errorf("read without $%s: %w", name, err)
		}
		defer func() { _ = os.Unsetenv(name) }() // it was not set before
		missing = append(missing, name)
	}
}

// A placeholder is the name of its variable between these.
const placeholderStart, placeholderEnd = "unset-variable-", "-end"

// CheckVariables returns an error if settings that [Read] has returned lack the value of a variable.
// Read checks all but those of gateways and leaf links, which only some topologies use.
func CheckVariables(settings cluster.Settings) error {
	_, rest, found := strings.Cut(fmt.Sprint(settings), placeholderStart)
	if !found {
		return nil
	}
	name, _, _ := strings.Cut(rest, placeholderEnd)
	return fmt.Errorf("$%s is not set: the file needs it, so export it first", name)
}

// token is a value as the parser returns it.
type token interface {
	Value() any
	IsUsedVariable() bool
}

// unwrapBlock returns plain values, without the definitions of variables. Any key that the file
// refers to is a variable, and may be a setting too. A node would refuse the others as unknown: its
// file has their values in place of the references.
func unwrapBlock(block map[string]any, isSetting func(key string) bool) cluster.Settings {
	s := cluster.Settings{}
	for key, v := range block {
		if t, ok := v.(token); !ok || !t.IsUsedVariable() || isSetting(key) {
			s[key] = unwrap(v)
		}
	}
	return s
}

func unwrap(v any) any {
	switch v := v.(type) {
	case token:
		return unwrap(v.Value())
	case map[string]any: // inside blocks, a variable is told from a setting by its capitals
		return unwrapBlock(v, func(key string) bool { return key == strings.ToLower(key) })
	case []any:
		all := make([]any, len(v))
		for i := range v {
			all[i] = unwrap(v[i])
		}
		return all
	}
	return v
}

// topLevel lists the top-level settings of nats-server that no other list of this package has.
const topLevel = `accounts allow_non_tls authorization cluster connect_error_reports debug default_js_domain
	default_sentinel disable_sublist_cache feature_flags gateway jetstream lame_duck_duration lame_duck_grace_period
	leaf leafnodes logtime logtime_utc mappings maps max_closed_clients max_conn max_connections max_control_line
	max_payload max_pending max_sub_tokens max_subs max_subscription_tokens max_subscriptions max_traced_msg_len
	no_auth_user no_fast_producer_stall no_header_support no_sublist_cache no_sys_acc no_system no_system_account
	ping_interval ping_max prof_block_rate reconnect_error_reports resolver_pinned_accounts resolver_preload
	resolver_tls server_metadata server_tags system system_account tls trace trace_headers trace_verbose trusted
	trusted_keys write_deadline write_timeout`

func isTopLevelSetting(key string) bool {
	return slices.Contains(slices.Concat(strings.Fields(topLevel), leftOut, operatorKeys, resolverKeys),
		strings.ToLower(key))
}
