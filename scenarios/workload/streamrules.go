package workload

import (
	"cmp"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/cluster"
)

// applyStreamRules adapts the configuration of a test stream to the restrictions that the user's server
// configuration places on the account, so that the server does not refuse to create the stream.
func (e *Env) applyStreamRules(cfg jetstream.StreamConfig) jetstream.StreamConfig {
	c := cmp.Or(e.userConfig(), &cluster.ServerConfig{})
	rules := c.Streams[cmp.Or(e.scope.Account, cluster.Spec{Config: c}.Account())]
	if rules.MemoryOnly {
		cfg.Storage = jetstream.MemoryStorage
	}
	if rules.MaxBytes > 0 && cfg.MaxBytes <= 0 {
		cfg.MaxBytes = rules.MaxBytes
	}
	if rules.Duplicates > 0 {
		cfg.Duplicates = min(cfg.Duplicates, rules.Duplicates)
	}
	return cfg
}
