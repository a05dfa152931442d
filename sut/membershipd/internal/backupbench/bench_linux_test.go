//go:build long

package backupbench_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const memoryPoll = 10 * time.Millisecond

// BenchmarkBackupAndRestore saves, deletes and restores a stream with the daemon's commands, and then does the same on
// plain nats-server, as "nats stream backup" and "nats stream restore" would. For each command it reports the time,
// the peak memory, and the time as a multiple of plain nats-server's.
//
// Plain nats-server confirms a restore before the followers have the stream, whereas the daemon waits for them. So
// restore-x-plain compares with the time until all replicas have the messages, and restore-x-plain-ack with the time
// until the confirmation. Neither time includes a sync.
func BenchmarkBackupAndRestore(b *testing.B) {
	daemon, plain := startDaemons(b), startPlain(b)
	for _, replicas := range []int{1, 3} {
		for _, load := range []struct{ size, count int }{
			{100, 100_000}, {100, 1_000_000}, {64_000, 1_000}, {64_000, 10_000},
		} {
			b.Run(fmt.Sprintf("R%d/%dB/%d", replicas, load.size, load.count), func(b *testing.B) {
				var backup, restore cost
				var plainAck time.Duration
				for b.Loop() {
					s := stream{name: nuid.Next(), replicas: replicas, size: load.size, count: load.count}
					file := filepath.Join(b.TempDir(), "backup.tar")
					daemon.roundTrip(b, s,
						func() { daemon.run(b, &backup, "backup", file, "--stream", s.name) },
						func() { daemon.run(b, &restore, "restore", file, "--stream", s.name) })
					var request []byte
					plain.roundTrip(b, s,
						func() { backup.plain += timed(func() { request = plain.snapshot(b, s.name, file) }) },
						func() {
							ack := timed(func() { plain.upload(b, s.name, file, request) })
							plainAck += ack
							restore.plain += ack + timed(func() { plain.awaitMessages(b, replicas*s.count) })
						})
					must(b, os.Remove(file))
				}
				b.ReportMetric(0, "ns/op") // it would include filling the streams
				backup.report(b, "backup")
				restore.report(b, "restore")
				b.ReportMetric(float64(restore.daemon)/float64(plainAck), "restore-x-plain-ack")
			})
		}
	}
}

type stream struct {
	name                  string
	replicas, size, count int
}

// cost is what one kind of command has needed in all iterations.
type cost struct {
	daemon, plain time.Duration
	peakKiB       int64
}

func (c cost) report(b *testing.B, command string) {
	b.ReportMetric(c.daemon.Seconds()/float64(b.N), command+"-s")
	b.ReportMetric(float64(c.peakKiB)/1024, command+"-MiB")
	b.ReportMetric(float64(c.daemon)/float64(c.plain), command+"-x-plain")
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// run runs a command of the daemon, and adds to total what it has needed.
func (c *cluster) run(b *testing.B, total *cost, args ...string) {
	cmd := c.command(append(args, c.login...)...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	ctx, exited := context.WithCancel(b.Context())
	var sampler sync.WaitGroup
	var err error
	total.daemon += timed(func() {
		must(b, cmd.Start())
		sampler.Go(func() {
			for await.Sleep(ctx, memoryPoll) {
				total.peakKiB = max(total.peakKiB, peakMemory(cmd.Process.Pid))
			}
		})
		err = cmd.Wait()
	})
	exited()
	sampler.Wait()
	if err != nil {
		b.Fatalf("%s: %v\n%s", args[0], err, &output)
	}
}

// peakMemory returns a process's peak resident memory in KiB, or 0 if it has exited. The figure that wait4 returns
// would be wrong, because Linux starts it at the parent's peak.
func peakMemory(pid int) (kib int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, value, _ := bytes.Cut(status, []byte("VmHWM:"))
	_, _ = fmt.Sscan(string(value), &kib)
	return kib
}

// roundTrip fills a stream, saves, deletes and restores it, checks its length, and deletes it again.
func (c *cluster) roundTrip(b *testing.B, s stream, save, restore func()) {
	c.fill(b, s)
	save()
	must(b, c.js.DeleteStream(servertest.Context(b), s.name))
	restore()
	servertest.RetryUntil(b, "all replicas have the restored messages", func(ctx context.Context) bool {
		restored, err := c.js.Stream(ctx, s.name)
		if err != nil || restored.CachedInfo().State.Msgs != uint64(s.count) {
			return false
		}
		for _, follower := range restored.CachedInfo().Cluster.Replicas {
			if !follower.Current {
				return false
			}
		}
		return true
	})
	must(b, c.js.DeleteStream(servertest.Context(b), s.name))
}

// fill creates a stream with messages that do not compress.
func (c *cluster) fill(b *testing.B, s stream) {
	servertest.RetryUntil(b, "the cluster creates a stream", func(ctx context.Context) bool {
		_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: s.name, Replicas: s.replicas})
		return err == nil
	})
	window := min(2000, (4<<20)/s.size)
	for sent := 0; sent < s.count; {
		var acks []jetstream.PubAckFuture
		for ; len(acks) < window && sent < s.count; sent++ {
			payload := make([]byte, s.size)
			_, _ = rand.Read(payload) // never fails
			ack, err := c.js.PublishAsync(s.name, payload)
			must(b, err)
			acks = append(acks, ack)
		}
		timeout := time.After(servertest.WaitTimeout)
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				b.Fatal(err)
			case <-timeout:
				b.Fatal("a publish got no ack")
			}
		}
	}
}

// snapshot writes a stream's snapshot to a file, and returns the request that restores it.
func (c *cluster) snapshot(b *testing.B, name, path string) (restoreRequest []byte) {
	file, err := os.Create(path)
	must(b, err)
	chunks, err := c.js.Conn().SubscribeSync(nats.NewInbox())
	must(b, err)
	var response server.JSApiStreamSnapshotResponse
	c.request(b, "$JS.API.STREAM.SNAPSHOT."+name, fmt.Appendf(nil, `{"deliver_subject":%q}`, chunks.Subject), &response)
	for {
		chunk, err := chunks.NextMsg(servertest.WaitTimeout)
		must(b, err)
		if len(chunk.Data) == 0 {
			break
		}
		_, err = file.Write(chunk.Data)
		must(b, err)
		_ = chunk.Respond(nil) // not every chunk asks for an ack
	}
	must(b, errors.Join(file.Close(), chunks.Unsubscribe()))
	restoreRequest, err = json.Marshal(server.JSApiStreamRestoreRequest{Config: *response.Config, State: *response.State})
	must(b, err)
	return restoreRequest
}

// upload restores a stream from the file that snapshot has written.
func (c *cluster) upload(b *testing.B, name, path string, restoreRequest []byte) {
	file, err := os.Open(path)
	must(b, err)
	var response server.JSApiStreamRestoreResponse
	c.request(b, "$JS.API.STREAM.RESTORE."+name, restoreRequest, &response)
	chunk := make([]byte, 128<<10)
	for n := len(chunk); n > 0; { // an empty chunk ends the upload
		if n, err = file.Read(chunk); !errors.Is(err, io.EOF) {
			must(b, err)
		}
		c.request(b, response.DeliverSubject, chunk[:n], new(server.ApiResponse))
	}
	must(b, file.Close())
}

// awaitMessages waits until the nodes together store that many messages. A stream's info would not do, because it
// shows the empty followers of a restored stream as current.
func (c *cluster) awaitMessages(b *testing.B, total int) {
	servertest.WaitUntil(b, "the followers have copied the stream", func() bool {
		stored := 0
		for _, address := range c.monitors {
			request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, "http://"+address+"/jsz", nil)
			must(b, err)
			response, err := http.DefaultClient.Do(request)
			must(b, err)
			var node struct{ Messages int }
			must(b, errors.Join(json.NewDecoder(response.Body).Decode(&node), response.Body.Close()))
			stored += node.Messages
		}
		return stored == total
	})
}

// request sends a request, and decodes the response unless it is empty. It waits for a new subject to reach the
// client's node.
func (c *cluster) request(b *testing.B, subject string, body []byte, response interface{ ToError() error }) {
	var msg *nats.Msg
	var err error
	servertest.WaitUntil(b, subject+" has a responder", func() bool {
		msg, err = c.js.Conn().Request(subject, body, servertest.WaitTimeout)
		return !errors.Is(err, nats.ErrNoResponders)
	})
	must(b, err)
	if len(msg.Data) > 0 {
		must(b, json.Unmarshal(msg.Data, response))
		must(b, response.ToError())
	}
}
