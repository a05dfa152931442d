package workload

import (
	"cmp"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/cluster"
)

// fitted returns a stream of the test clients as the user's configuration allows it.
func (e *Env) fitted(cfg jetstream.StreamConfig) jetstream.StreamConfig {
	c := cmp.Or(e.config(), &cluster.ServerConfig{})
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
