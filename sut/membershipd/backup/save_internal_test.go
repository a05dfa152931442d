package backup

import (
	"bytes"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// laggingLeader is a connection whose snapshots have no consumers, as from a node that has not heard of them.
type laggingLeader struct {
	net.Conn
	snapshots int // that should have had consumers
}

func (l *laggingLeader) InProcessConn() (net.Conn, error) { return l, nil }

func (l *laggingLeader) Write(p []byte) (int, error) {
	with, without := []byte(`"no_consumers":false`), []byte(`"no_consumers": true`)
	l.snapshots += bytes.Count(p, with)
	return l.Conn.Write(bytes.ReplaceAll(p, with, without))
}

func TestABackupHasTheConsumersThatASnapshotLacks(t *testing.T) {
	t.Parallel()
	s := startPlain(t, "", jetstream.StreamConfig{Name: "S"})
	s.work("S")
	leader := &laggingLeader{Conn: sure(s.c.Conn().Opts.InProcessServer.InProcessConn())}
	nc := servertest.Connect(t, leader)
	f := sure(Save(t.Context(), control.Adopt(nc), filepath.Join(t.TempDir(), "backup.tar"),
		Request{AllStreams: true, Wait: time.Nanosecond}, nil))
	defer f.Close() //nolint:errcheck // only read
	nc.Close()
	if leader.snapshots == 0 || len(f.Streams) != 1 || !slices.Equal(f.Streams[0].Consumers, []string{"c"}) {
		t.Errorf("after %d snapshots without consumers, the backup has %+v", leader.snapshots, f.Streams)
	}
}
