package absence

import (
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/synctrace"
)

// storeEndingAt is a stream store with this last sequence.
type storeEndingAt struct {
	server.StreamStore

	last uint64
}

func (s storeEndingAt) FastState(state *server.StreamState) { state.LastSeq = s.last }

func TestTheRecordOfMissingMessagesIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := &Record{store: storeEndingAt{last: 5}, path: filepath.Join(dir, "absent.json")}
		synctrace.Record(t, dir, r.save).WantDurable()
	})
}
