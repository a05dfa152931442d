package seam

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// The server compares its usage with these two fields before each write (jetStream.wouldExceedLimits). What it reports,
// and what it allows streams to reserve, comes from its configuration instead.
var (
	jsStoreMax  = find[jetStream, int64]("storeMax")
	jsMemoryMax = find[jetStream, int64]("memMax")
)

// NodeLimits lifts a server's limits for file and memory storage. The zero value is ready to use.
type NodeLimits struct{ file, memory liftedLimit }

type liftedLimit struct {
	mu    sync.Mutex
	lifts int   // calls of Lift that have not been undone
	saved int64 // the limit, while lifts is positive
}

// Lift lets writes exceed the limit for one type of storage, until restore has been called for each call of Lift. It
// does not wait for any lock of the server.
func (n *NodeLimits) Lift(srv *server.Server, storage server.StorageType) (restore func()) {
	js := serverJS.of(srv).Load()
	if js == nil {
		return func() {} // the server is shutting down
	}
	l, limit := &n.file, jsStoreMax.of(js)
	if storage == server.MemoryStorage {
		l, limit = &n.memory, jsMemoryMax.of(js)
	}
	const unlimited = math.MaxInt64
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lifts++; l.lifts == 1 {
		l.saved = atomic.SwapInt64(limit, unlimited)
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.lifts--; l.lifts == 0 { // a limit that a reload has set in the meantime stays
			atomic.CompareAndSwapInt64(limit, unlimited, l.saved)
		}
	}
}
