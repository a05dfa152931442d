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
type NodeLimits struct {
	mu            sync.Mutex
	lifts         int   // calls of Lift that have not been undone
	store, memory int64 // the real limits, while lifts is positive
}

// Lift lets writes exceed the limits until restore has been called for each call of Lift. It does not wait for any lock
// of the server.
func (l *NodeLimits) Lift(srv *server.Server) (restore func()) {
	js := serverJS.of(srv).Load()
	if js == nil {
		return func() {} // the server is shutting down
	}
	const unlimited = math.MaxInt64
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lifts++; l.lifts == 1 {
		l.store = atomic.SwapInt64(jsStoreMax.of(js), unlimited)
		l.memory = atomic.SwapInt64(jsMemoryMax.of(js), unlimited)
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.lifts--; l.lifts == 0 { // a limit that a reload has set in the meantime stays
			atomic.CompareAndSwapInt64(jsStoreMax.of(js), unlimited, l.store)
			atomic.CompareAndSwapInt64(jsMemoryMax.of(js), unlimited, l.memory)
		}
	}
}
