//go:build long

package objects_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The benchmarks run the same load on three clusters of three processes, one after the other: the daemon with its
// default settings, nats-server with sync_interval: always, and nats-server with its default sync. They report the
// daemon's CPU time as a multiple of the other two. What a cluster uses when idle is subtracted, because that part
// grows with the elapsed time, and so with the machine's load. Only a failed operation on the daemon is an error.

// An operation is one client call on the object with the given number.
type operation func(ctx context.Context, b *bucket, object int) error

// BenchmarkConcurrent starts 2,000 or 20,000 operations on small objects at once. Each step works on the objects that
// the step before it has left. If the cost grows linearly, µs/op is the same for both counts.
func BenchmarkConcurrent(b *testing.B) {
	steps := []struct {
		name string
		run  operation
	}{
		{"put", putSmall}, {"replace", putSmall},
		{"rename-go", renameLikeGo}, {"rename-rust", renameLikeRust}, {"delete", deleteRenamed},
	}
	clusters := startClusters(b)
	for _, replicas := range []int{1, 3} {
		for _, count := range []int{2_000, 20_000} {
			b.Run(fmt.Sprintf("R%d/%d", replicas, count), func(b *testing.B) {
				buckets := newBuckets(b, clusters, replicas, true)
				for _, step := range steps {
					b.Run(step.name, func(b *testing.B) { compare(b, buckets, count, step.run) })
				}
			})
		}
	}
}

// BenchmarkLarge puts 1 GiB with nats.go, as one object or as several objects at once.
func BenchmarkLarge(b *testing.B) {
	clusters := startClusters(b)
	for _, replicas := range []int{1, 3} {
		for _, via := range []string{"leader", "other-node"} {
			for _, count := range []int{1, 4} {
				b.Run(fmt.Sprintf("R%d/%s/%d", replicas, via, count), func(b *testing.B) {
					put := func(ctx context.Context, b *bucket, object int) error {
						content := io.LimitReader(rand.NewChaCha8([32]byte{}), int64(1<<30/count))
						_, err := b.store.Put(ctx, jetstream.ObjectMeta{Name: fmt.Sprint(object)}, content)
						return err
					}
					compare(b, newBuckets(b, clusters, replicas, via == "leader"), count, put)
				})
			}
		}
	}
}

// compare runs count operations at once on each bucket. The first bucket is the daemon's.
func compare(b *testing.B, buckets []*bucket, count int, run operation) {
	if b.N > 1 {
		b.Fatal("the operations cannot be repeated; use -benchtime 1x")
	}
	var daemonCPU time.Duration
	for i, bucket := range buckets {
		before, began := bucket.cluster.cpuTime(b), time.Now()
		failed, err := bucket.runAll(b.Context(), count, run)
		cpu := bucket.cluster.cpuTime(b) - before - time.Duration(bucket.cluster.idleLoad*float64(time.Since(began)))
		if testing.Verbose() {
			b.Logf("%s: %v elapsed, %v of CPU time, %d failed", bucket.cluster.name, time.Since(began), cpu, failed)
		}
		switch {
		case i == 0 && failed > 0:
			b.Fatalf("%d operations failed on the daemon: %v", failed, err)
		case i == 0:
			daemonCPU = cpu
			b.ReportMetric(float64(cpu.Microseconds())/float64(count), "µs/op")
		case failed > 0:
			b.Logf("no ratio: %d operations failed on %s: %v", failed, bucket.cluster.name, err)
		default:
			b.ReportMetric(float64(daemonCPU)/float64(cpu), "x-"+bucket.cluster.name)
		}
	}
	b.ReportMetric(0, "ns/op") // hides the elapsed time, which is the sum for all clusters
}

// runAll returns how many operations failed, and one of the errors.
func (b *bucket) runAll(ctx context.Context, count int, run operation) (failed int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	var running sync.WaitGroup
	var failures atomic.Int64
	errs := make([]error, count)
	for i := range count {
		running.Go(func() {
			if errs[i] = run(ctx, b, i); errs[i] != nil {
				failures.Add(1)
			}
		})
	}
	running.Wait()
	for _, err := range errs {
		if err != nil {
			return failures.Load(), err
		}
	}
	return 0, nil
}

func putSmall(ctx context.Context, b *bucket, object int) error {
	_, err := b.store.PutBytes(ctx, fmt.Sprint("a", object), make([]byte, 1<<10))
	return err
}

// renameLikeGo stores the new record, and then purges the old one.
func renameLikeGo(ctx context.Context, b *bucket, object int) error {
	return b.store.UpdateMeta(ctx, fmt.Sprint("a", object), jetstream.ObjectMeta{Name: fmt.Sprint("b", object)})
}

// renameLikeRust purges the old record, and then stores the new one.
func renameLikeRust(ctx context.Context, b *bucket, object int) error {
	info, err := b.store.GetInfo(ctx, fmt.Sprint("b", object))
	if err != nil {
		return err
	}
	subject := func() string {
		return "$O." + info.Bucket + ".M." + base64.URLEncoding.EncodeToString([]byte(info.Name))
	}
	if err := b.stream.Purge(ctx, jetstream.WithPurgeSubject(subject())); err != nil {
		return err
	}
	info.Name = fmt.Sprint("c", object)
	body, err := json.Marshal(info)
	if err != nil {
		return err
	}
	rollup := nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}
	_, err = b.js.PublishMsg(ctx, &nats.Msg{Subject: subject(), Header: rollup, Data: body})
	return err
}

func deleteRenamed(ctx context.Context, b *bucket, object int) error {
	return b.store.Delete(ctx, fmt.Sprint("c", object))
}
