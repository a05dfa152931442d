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

// A stream of the test clients that needs a size gets this one, or a share of the storage.
const (
	usualMaxBytes = 256 << 20
	storageShare  = 8
)

// readStreamRules finds what each account demands of its streams.
func (r *reader) readStreamRules(c *cluster.ServerConfig) {
	all := map[string]cluster.StreamRules{}
	for account, limits := range accountLimits(c.Settings) {
		if rules := streamRules(block(c.Settings["jetstream"]), limits); rules != (cluster.StreamRules{}) {
			all[account], c.Streams = rules, all
		}
	}
	usual := all[cmp.Or(c.Account, globalAccount)]
	if usual.MemoryOnly {
		r.note("the configuration has no file storage: the streams of the test clients are in memory")
	}
	if usual.MaxBytes > 0 {
		r.note("max_bytes_required: the streams of the test clients have a max_bytes of %d", usual.MaxBytes)
	}
}

func streamRules(server cluster.Settings, account jwt.JetStreamLimits) (rules cluster.StreamRules) {
	rules.Duplicates, _ = time.ParseDuration(text(block(server["limits"])["duplicate_window"]))
	ofNode, ofAccount, ofStream := size(server["max_file"]), account.DiskStorage, account.DiskMaxStreamBytes
	if rules.MemoryOnly = ofNode == 0 || ofAccount == 0; rules.MemoryOnly {
		ofNode, ofAccount, ofStream = size(server["max_mem"]), account.MemoryStorage, account.MemoryMaxStreamBytes
	}
	if account.MaxBytesRequired {
		bounds := []int64{usualMaxBytes, ofStream, ofNode / storageShare, ofAccount / storageShare / cluster.DefaultSize}
		rules.MaxBytes = slices.Min(slices.DeleteFunc(bounds, func(bound int64) bool { return bound <= 0 }))
	}
	return rules
}

// accountLimits returns those of replicated streams, by account.
func accountLimits(s cluster.Settings) map[string]jwt.JetStreamLimits {
	all := map[string]jwt.JetStreamLimits{}
	for _, name := range slices.AppendSeq([]string{globalAccount}, maps.Keys(block(s["accounts"]))) {
		js := block(accountOf(s, name)["jetstream"])
		all[name] = jwt.JetStreamLimits{
			DiskStorage: size(js["max_file"]), DiskMaxStreamBytes: size(js["disk_max_stream_bytes"]),
			MemoryStorage: size(js["max_mem"]), MemoryMaxStreamBytes: size(js["memory_max_stream_bytes"]),
			MaxBytesRequired: js["max_bytes_required"] == true,
		}
	}
	for key, token := range block(s["resolver_preload"]) {
		if a, err := jwt.DecodeAccountClaims(text(token)); err == nil && a.Limits.IsJSEnabled() {
			tiers := a.Limits.JetStreamTieredLimits
			all[key] = cmp.Or(tiers["R3"], tiers["R1"], a.Limits.JetStreamLimits)
		}
	}
	return all
}

// size reads a number of bytes, or a string such as "10G". It is negative for no limit.
func size(v any) int64 {
	if n, ok := v.(int64); ok {
		return n
	}
	for i, unit := range []string{"K", "M", "G", "T"} {
		if n, err := strconv.ParseInt(strings.TrimSuffix(text(v), unit), 10, 64); err == nil {
			return n << (10 * (i + 1))
		}
	}
	return jwt.NoLimit
}
