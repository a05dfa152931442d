package calls

import (
	"context"
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const writeEnds = time.Second

// ceilings are the bytes on this node at which the users' streams meet a limit of the node or of their account.
type ceilings struct {
	js           *seam.JetStream
	file, memory int64
}

// measureCeilings takes locks that a publish must not wait for, so it runs ahead of the first batch.
func (g *Guard) measureCeilings() {
	if !g.set.On(workaround.BatchAtLimit) {
		return
	}
	js, node := seam.OpenJetStream(g.srv), g.srv.JetStreamConfig()
	bus, err := g.srv.LookupAccount(streams.AccountBus)
	if js == nil || node == nil || err != nil {
		return // the server stops
	}
	c := &ceilings{js, node.MaxStore, node.MaxMemory}
	if account := bus.JetStreamUsage(); account.Limits.MaxStore > 0 {
		here, _ := js.Used()
		c.file = min(c.file, here+account.Limits.MaxStore-int64(account.Store)) //nolint:gosec // bytes on disks
	}
	g.ceilings.Store(c)
}

func (g *Guard) room(in server.StorageType) int64 {
	c := g.ceilings.Load()
	if c == nil {
		return math.MaxInt64
	}
	file, memory := c.js.Used()
	if in == server.MemoryStorage {
		return c.memory - memory
	}
	return c.file - file
}

// fits reports whether the stream can grow by some bytes. With one replica, the server checks the storage limits
// before each message of a commit, and keeps those that it has stored.
func (b *batches) fits(config *server.StreamConfig, bytes int64) bool {
	if !b.limited || config.Replicas > 1 || bytes <= b.guard.room(config.Storage) {
		return true
	}
	if config.MaxBytes <= 0 {
		return false
	}
	// The stream stops growing at its own limit. Its count of bytes agrees with the node's only between two writes.
	// A writer may wait for the queue, which is locked now, so this cannot wait for ever.
	ctx, cancel := context.WithTimeout(context.Background(), writeEnds)
	defer cancel()
	if await.Until(ctx, time.Millisecond, b.stream.isolation.TryRLock) {
		defer b.stream.isolation.RUnlock()
	}
	return config.MaxBytes-int64(b.stream.state().Bytes) <= b.guard.room(config.Storage) //nolint:gosec // as above
}
