package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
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

// TestASnapshotThatSkipsKeysIsNotSaved uses nats-server's own snapshot, as a node of an earlier release does.
func TestASnapshotThatSkipsKeysIsNotSaved(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "KV", Subjects: []string{"*"},
		MaxMsgsPerSubject: 1})
	s.serveControlAPI()
	const keys = 100
	for key := range keys {
		value := make([]byte, 200_000) // together far more than the server reads ahead
		sure(rand.Read(value))
		sure(s.Publish(ctx, fmt.Sprint(key), value))
	}
	overwriteLastKey := sync.OnceFunc(func() { sure(s.Publish(ctx, fmt.Sprint(keys-1), nil)) })
	f := sure(Save(ctx, s.c, filepath.Join(t.TempDir(), "backup.tar"), Request{AllStreams: true},
		func(string, int64) { overwriteLastKey() }))
	defer f.Close() //nolint:errcheck // only read
	if f.Incomplete() != nil || f.Streams[0].Messages != keys {
		t.Errorf("the backup has %v, and lacks %v", f.Streams, f.Missing)
	}
}

func TestASnapshotEndsWhenItsSenderIsNoLongerTheLeader(t *testing.T) {
	t.Parallel()
	var servers []*server.Server
	for _, options := range servertest.Cluster(t, 3, "") {
		servers = append(servers, servertest.Start(t, options))
	}
	ctx, s := t.Context(), plainServer{t: t, srv: servers[0]}.login("u")
	servertest.RetryUntil(t, "the stream exists", func(ctx context.Context) bool {
		_, err := s.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 3})
		return err == nil
	})
	watch := watchSender(s.c, "S", sure(getStreamWithRetry(ctx, s.c, "S")).Cluster)
	if watch.isGone(ctx) {
		t.Fatal("the sender is said to be gone before an election")
	}
	sure(0, callWithRetry(ctx, s.c, "STREAM.LEADER.STEPDOWN.S", nil, nil))
	receiveNothing := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	if err := watch.await(servertest.Context(t), receiveNothing); !errors.Is(err, errSenderGone) {
		t.Errorf("got %v", err)
	}
}
