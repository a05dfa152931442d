package seam

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestLiftingOneStorageLimitLeavesTheOther(t *testing.T) {
	const limit = 1 << 20
	options := servertest.Standalone(t.TempDir())
	options.JetStreamMaxMemory, options.JetStreamMaxStore = limit, limit
	srv := servertest.Start(t, options)
	js := serverJS.of(srv).Load()
	var limits NodeLimits
	for _, storage := range []server.StorageType{server.FileStorage, server.MemoryStorage} {
		restore := limits.Lift(srv, storage)
		fileLifted, memoryLifted := *jsStoreMax.of(js) != limit, *jsMemoryMax.of(js) != limit
		if fileLifted != (storage == server.FileStorage) || memoryLifted != (storage == server.MemoryStorage) {
			t.Errorf("lifting the limit for %v lifts that for files: %t, for memory: %t", storage, fileLifted, memoryLifted)
		}
		restore()
	}
}
