package natsconf

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"github.com/unibus/unibus/sut/cluster"
)

// The harness can test a cluster with the user's own nats-server configuration. This file works out how it must
// then configure its test streams so that the user's JetStream limits accept them. A storage limit of 0 allows no
// storage of that kind, and a negative limit means unlimited.

// If an account requires max_bytes, a test stream gets defaultMaxBytes, but no more than 1/storageDivisor of the
// available storage. The server reserves max_bytes in full, so several streams must fit side by side.
const (
	defaultMaxBytes = 256 << 20
	storageDivisor  = 8
)

// readStreamRules sets c.Streams to the restrictions that each account's limits place on new streams.
func (r *reader) readStreamRules(c *cluster.ServerConfig) {
	byAccount := map[string]cluster.StreamRules{}
	for account, limits := range accountLimits(c.Settings) {
		if rules := streamRules(asBlock(c.Settings["jetstream"]), limits); rules != (cluster.StreamRules{}) {
			byAccount[account] = rules
			c.Streams = byAccount // stays nil if no account has restrictions
		}
	}
	clientRules := byAccount[cmp.Or(c.Account, globalAccount)] // for the test clients' account
	if clientRules.MemoryOnly {
		r.note("the configuration has no file storage: the streams of the test clients are in memory")
	}
	if clientRules.MaxBytes > 0 {
		r.note("max_bytes_required: the streams of the test clients have a max_bytes of %d", clientRules.MaxBytes)
	}
}

// streamRules derives an account's stream restrictions from its limits and from the server's jetstream block.
func streamRules(server cluster.Settings, account jwt.JetStreamLimits) (rules cluster.StreamRules) {
	// The server rejects a stream with a longer duplicate window. If none is set, the parse fails and gives 0.
	rules.Duplicates, _ = time.ParseDuration(asString(asBlock(server["limits"])["duplicate_window"]))
	nodeLimit := parseSize(server["max_file"])
	accountLimit, streamLimit := account.DiskStorage, account.DiskMaxStreamBytes
	rules.MemoryOnly = nodeLimit == 0 || accountLimit == 0
	if rules.MemoryOnly {
		nodeLimit = parseSize(server["max_mem"])
		accountLimit, streamLimit = account.MemoryStorage, account.MemoryMaxStreamBytes
	}
	if account.MaxBytesRequired {
		// Every replica counts toward the account limit, and a test stream has DefaultSize replicas.
		accountShare := accountLimit / storageDivisor / cluster.DefaultSize
		limits := []int64{defaultMaxBytes, streamLimit, nodeLimit / storageDivisor, accountShare}
		rules.MaxBytes = slices.Min(slices.DeleteFunc(limits, func(limit int64) bool { return limit <= 0 }))
	}
	return rules
}

// accountLimits returns each account's JetStream limits. For an account JWT with tiered limits, it prefers the R3
// tier, because test streams have three replicas by default.
func accountLimits(s cluster.Settings) map[string]jwt.JetStreamLimits {
	limits := map[string]jwt.JetStreamLimits{}
	for _, name := range slices.AppendSeq([]string{globalAccount}, maps.Keys(asBlock(s["accounts"]))) {
		js := asBlock(accountOf(s, name)["jetstream"])
		limits[name] = jwt.JetStreamLimits{
			DiskStorage: parseSize(js["max_file"]), DiskMaxStreamBytes: parseSize(js["disk_max_stream_bytes"]),
			MemoryStorage: parseSize(js["max_mem"]), MemoryMaxStreamBytes: parseSize(js["memory_max_stream_bytes"]),
			MaxBytesRequired: js["max_bytes_required"] == true,
		}
	}
	for key, token := range asBlock(s["resolver_preload"]) {
		if a, err := jwt.DecodeAccountClaims(asString(token)); err == nil && a.Limits.IsJSEnabled() {
			tiers := a.Limits.JetStreamTieredLimits
			limits[key] = cmp.Or(tiers["R3"], tiers["R1"], a.Limits.JetStreamLimits)
		}
	}
	return limits
}

// parseSize returns the number of bytes in an integer setting or in a string such as "10G". For any other value it
// returns jwt.NoLimit, which is negative.
func parseSize(v any) int64 {
	if n, ok := v.(int64); ok {
		return n
	}
	for i, unit := range []string{"K", "M", "G", "T"} {
		if n, err := strconv.ParseInt(strings.TrimSuffix(asString(v), unit), 10, 64); err == nil {
			return n << (10 * (i + 1))
		}
	}
	return jwt.NoLimit
}
