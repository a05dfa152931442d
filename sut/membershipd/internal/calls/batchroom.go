package calls

import (
	"maps"
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// ceilings are the bytes on this node at which the users' streams meet a limit of the node or of their account.
type ceilings struct {
	js           *seam.JetStream
	file, memory int64
}

// measureCeilings takes locks that a publish must not wait for.
func (g *Guard) measureCeilings() {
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

// batchRoom refuses the atomic batches that a storage limit would cut short. With one replica, the server checks
// these limits before each message of a commit, and keeps those that it has stored.
type batchRoom struct {
	guard  *Guard
	stream *stream
	open   map[string]batchSize
	total  int64   // bytes that all messages so far may add
	before []int64 // total before each message in the stream's queue, the latest last
}

type batchSize struct {
	bytes   int64
	touched time.Time
}

func (g *Guard) fitBatches(account string, s *stream) {
	if account == streams.AccountBus && s.opened.Load() && g.set.On(workaround.BatchAtLimit) {
		b := &batchRoom{guard: g, stream: s, open: map[string]batchSize{}}
		s.replica.OnArrivals(b.arrive)
	}
}

func (b *batchRoom) arrive(m seam.Arrival) {
	id, size := seam.Header(m.Header, server.JSBatchId), m.Size+recordOverhead
	if id == "" && b.before == nil {
		return // the stream has never had a batch
	}
	b.before = append(b.before[max(len(b.before)-m.Ahead, 0):], b.total)
	if id == "" {
		b.total += size
		return
	}
	size += b.open[id].bytes
	delete(b.open, id)
	switch queued := b.total - b.before[0]; {
	case seam.Header(m.Header, server.JSBatchCommit) == "":
		b.keep(id, size)
	case b.fits(queued + size):
		b.total += size
	default:
		b.guard.set.Count(workaround.BatchAtLimit)
		m.RefuseBatch(server.NewJSInsufficientResourcesError())
	}
}

func (b *batchRoom) keep(id string, size int64) {
	if len(b.open) == maxOpenBatches {
		maps.DeleteFunc(b.open, func(_ string, x batchSize) bool { return time.Since(x.touched) > batchIdle })
	}
	const longestID = 64 // the server refuses others
	if len(b.open) < maxOpenBatches && len(id) <= longestID {
		b.open[id] = batchSize{size, time.Now()}
	}
}

func (b *batchRoom) fits(growth int64) bool {
	config := b.stream.replica.Config()
	room := b.guard.room(config.Storage)
	if config.Replicas > 1 || growth <= room {
		return true
	}
	return config.MaxBytes > 0 && config.MaxBytes-int64(b.stream.state().Bytes) <= room //nolint:gosec // as above
}
