package objects_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/objects"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// BenchmarkPut puts objects in turn into a guarded and a plain bucket, on three servers that sync always.
func BenchmarkPut(b *testing.B) {
	var servers []*server.Server
	for _, options := range servertest.Cluster(b, 3, "") {
		options.SyncAlways = true
		servers = append(servers, servertest.Start(b, options))
	}
	for _, replicas := range []int{1, 3} {
		guarded, plain := newStore(b, servers, replicas, true), newStore(b, servers, replicas, false)
		for _, size := range []int{1 << 10, 1 << 20, 32 << 20} {
			b.Run(fmt.Sprintf("R%d/%dKiB", replicas, size>>10), func(b *testing.B) {
				content := make([]byte, size)
				_, _ = rand.NewChaCha8([32]byte{}).Read(content)
				var took [2]time.Duration
				for b.Loop() {
					for i, store := range []jetstream.ObjectStore{guarded, plain} {
						began := time.Now()
						if _, err := store.PutBytes(b.Context(), "x", content); err != nil {
							b.Fatal(err)
						}
						took[i] += time.Since(began)
					}
				}
				b.ReportMetric(float64(took[0])/float64(took[1]), "guarded/plain")
			})
		}
	}
}

// newStore returns a client at the bucket's leader.
func newStore(b *testing.B, servers []*server.Server, replicas int, guarded bool) (store jetstream.ObjectStore) {
	config := jetstream.ObjectStoreConfig{Bucket: fmt.Sprint(guarded, "-", replicas), Replicas: replicas}
	stream := "OBJ_" + config.Bucket
	for _, srv := range servers {
		js := servertest.JetStream(b, servertest.Connect(b, srv))
		servertest.Ask(b, "the bucket exists", func(ctx context.Context) bool {
			store, _ = js.CreateObjectStore(ctx, config)
			return store != nil
		})
		if srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream) {
			if guarded {
				guard(b, srv, stream)
			}
			return store
		}
	}
	b.Fatal("the bucket has no leader")
	return nil
}

func guard(b *testing.B, srv *server.Server, stream string) {
	replica, _ := seam.MachineOf(srv, server.DEFAULT_GLOBAL_ACCOUNT, stream)
	if err := seam.Intercept(srv, server.JSApiStreamPurge, objects.Guard(replica, nil).Purge); err != nil {
		b.Fatal(err)
	}
}
