package membershipd

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

func TestFullDiskRefusesOnlyNewData(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	const size, reserve = 1 << 30, 64 << 20
	var used atomic.Int64 // on each node
	c := newInProcess(t, nil)
	c.prepare = func(d *testNode) {
		d.store.volume = func(string) space.Volume { return space.Volume{Size: size, Free: size - used.Load()} }
	}
	c.startAll()
	ctx := servertest.Context(t)
	works := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	refused := func(_ any, err error) bool { return err != nil && strings.Contains(err.Error(), "is too full") }
	admin, js := c.api(c.admin, 0), NewPatientJetStream(t, c.nodes[0].running.Load().Bus)
	c.add(t, admin, "eve", access.RoleMember)
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "K", Replicas: 3})
	works(kv, err)
	configs := []jetstream.StreamConfig{{Name: "ONE", Replicas: 1}, {Name: "THREE", Replicas: 3}}
	for _, config := range configs {
		works(js.CreateStream(ctx, config))
	}
	works(js.CreateConsumer(ctx, "THREE", jetstream.ConsumerConfig{Durable: "old"}))

	used.Store(size - reserve)
	n := 0 // each node hears of it at its own time
	next := func() string { n++; return fmt.Sprint("n", n) }
	untilTrue(t, "a stream is refused", func() bool {
		return refused(js.CreateStream(ctx, jetstream.StreamConfig{Name: next()}))
	})
	untilTrue(t, "a user is refused", func() bool {
		_, key := userKey(t)
		return refused(admin.AddUser(ctx, control.UserAddRequest{Name: next(), Key: key, Role: access.RoleMember}))
	})
	untilTrue(t, "a key is refused", func() bool { return refused(kv.Put(ctx, "key", nil)) })
	works(nil, kv.Delete(ctx, "key"))
	works(js.CreateConsumer(ctx, "THREE", jetstream.ConsumerConfig{Durable: "drain"}))
	sent := map[string]uint64{}
	for _, config := range configs {
		untilTrue(t, "a message is refused", func() bool {
			sent[config.Name]++
			return refused(js.Publish(ctx, config.Name, nil))
		})
	}

	used.Store(size - reserve/4)
	untilTrue(t, "a consumer is refused", func() bool {
		return refused(js.CreateConsumer(ctx, "ONE", jetstream.ConsumerConfig{Durable: next()}))
	})
	works(js.CreateConsumer(ctx, "THREE", jetstream.ConsumerConfig{Durable: "old"}))
	works(admin.DisableUser(ctx, "eve"))
	works(nil, js.DeleteKeyValue(ctx, "K"))
	works(js.CreateStream(ctx, jetstream.StreamConfig{Name: "MEMORY", Replicas: 1, Storage: jetstream.MemoryStorage}))
	works(js.Publish(ctx, "MEMORY", nil))
	for _, config := range configs {
		stream, err := js.CreateStream(ctx, config)
		works(stream, err)
		works(nil, stream.Purge(ctx))
	}

	used.Store(0)
	for name, want := range sent {
		untilTrue(t, "writes go on", func() bool {
			ack, err := js.Publish(ctx, name, nil)
			if err == nil && ack.Sequence != want {
				t.Errorf("%s has stored a refused message: sequence %d, want %d", name, ack.Sequence, want)
			}
			return err == nil
		})
	}

	for dir, want := range map[string]error{c.confs[0].DataDir: nil, t.TempDir(): ErrConfig} {
		s := storage{cfg: Config{DataDir: dir}, volume: func(string) space.Volume { return space.Volume{Size: 16 << 20} }}
		if err := s.checkVolume(t.Context()); !errors.Is(err, want) {
			t.Errorf("only a new store is refused on a small volume: got %v, want %v", err, want)
		}
	}
}
