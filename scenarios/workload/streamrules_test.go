package workload_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

func TestStreamsOfTestClientsFollowTheConfiguration(t *testing.T) {
	rules := cluster.StreamRules{MemoryOnly: true, MaxBytes: 1 << 20, Duplicates: time.Minute}
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	b.env.Cluster = withConfig{b, &cluster.ServerConfig{Account: cluster.DefaultAccount,
		Streams: map[string]cluster.StreamRules{cluster.DefaultAccount: rules}}}
	stream, bucket := &workload.Streams{Target: "S"}, &workload.KV{Target: "b"}
	defer stream.Close()
	defer bucket.Close()
	for name, w := range map[string]workload.Workload{"S": stream, "KV_b": bucket} {
		if err := w.Setup(ctx, b.env); err != nil {
			t.Fatal(err)
		}
		if err := b.env.With(ctx, "reader", func(c *workload.Client) error {
			s, err := c.JS.Stream(ctx, name)
			if err != nil {
				return err
			}
			if got := s.CachedInfo().Config; got.Storage != jetstream.MemoryStorage || got.MaxBytes != rules.MaxBytes ||
				name == "S" && got.Duplicates != rules.Duplicates {
				return fmt.Errorf("it has %+v", got)
			}
			return nil
		}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

type withConfig struct {
	cluster.Cluster
	config *cluster.ServerConfig
}

func (c withConfig) Spec() cluster.Spec {
	s := c.Cluster.Spec()
	s.Config = c.config
	return s
}
