package snapshot_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/snapshot"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

const account = server.DEFAULT_GLOBAL_ACCOUNT

// A setup describes a cluster. The zero value is a single unencrypted server with the workaround.
type setup struct {
	nodes int
	keys  store.Keys
	plain bool // nats-server serves the snapshots
}

type cluster struct {
	testing.TB

	servers   []*server.Server
	nc        *nats.Conn
	js        jetstream.JetStream
	diskIsLow atomic.Bool
	stop      func() // stops serving snapshots, and waits until they have ended
}

func (s setup) start(tb testing.TB) *cluster {
	tb.Helper()
	c := &cluster{TB: tb}
	options := []*server.Options{servertest.Standalone(tb.TempDir())}
	if s.nodes > 1 {
		options = servertest.Cluster(tb, s.nodes, "")
	}
	for _, o := range options {
		o.JetStreamKey = s.keys.Key
		if s.keys.AES {
			o.JetStreamCipher = server.AES
		}
		c.servers = append(c.servers, servertest.Start(tb, o))
	}
	ctx, cancel := context.WithCancel(tb.Context())
	if s.plain {
		off, err := workaround.New([]string{workaround.SnapshotView.String()})
		c.must(err)
		ctx = workaround.NewContext(ctx, off)
	}
	var tasks sync.WaitGroup
	c.stop = func() { cancel(); tasks.Wait() }
	tb.Cleanup(c.stop)
	for _, srv := range c.servers {
		c.must(snapshot.Start(ctx, &tasks, snapshot.Config{Server: srv, Keys: s.keys, Log: slog.New(slog.DiscardHandler),
			Conns: map[string]*nats.Conn{account: servertest.Connect(tb, srv)}, Volume: c.volume}))
	}
	c.nc = servertest.Connect(tb, c.servers[0])
	c.js = servertest.JetStream(tb, c.nc)
	return c
}

func (c *cluster) volume() space.Volume {
	if c.diskIsLow.Load() {
		return space.Volume{Size: 1 << 40, Free: 1 << 20}
	}
	return space.Volume{Size: 1 << 40, Free: 1 << 39}
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// create creates a stream on all servers. Its subjects start with its name.
func (c *cluster) create(config jetstream.StreamConfig) (stream jetstream.Stream) {
	c.Helper()
	config.Subjects, config.Replicas = []string{config.Name + ".>"}, len(c.servers)
	servertest.RetryUntil(c, "the stream exists", func(ctx context.Context) bool {
		var err error
		stream, err = c.js.CreateStream(ctx, config)
		return err == nil
	})
	c.waitForSubscriber(config.Name + ".x")
	return stream
}

// waitForSubscriber waits until all servers know of a subscription to subject.
func (c *cluster) waitForSubscriber(subject string) {
	c.Helper()
	for _, srv := range c.servers {
		servertest.WaitUntil(c, subject+" has a subscriber", func() bool {
			return srv.GlobalAccount().SubscriptionInterest(subject)
		})
	}
}

// smallBlocks is a max_bytes with which the server chooses blocks of 32 kB.
const smallBlocks = 100_000

// withSmallBlocks creates a stream without a size limit, whose blocks are small.
func (c *cluster) withSmallBlocks(config jetstream.StreamConfig) jetstream.Stream {
	c.Helper()
	config.MaxBytes = smallBlocks
	config = c.create(config).CachedInfo().Config
	config.MaxBytes = -1
	stream, err := c.js.UpdateStream(c.Context(), config)
	c.must(err)
	return stream
}

// put publishes size random bytes, which do not compress, to each subject.
func (c *cluster) put(size int, header nats.Header, subjects ...string) {
	c.Helper()
	for batch := range slices.Chunk(subjects, 200) {
		var acks []jetstream.PubAckFuture
		for _, subject := range batch {
			ack, err := c.js.PublishMsgAsync(&nats.Msg{Subject: subject, Header: header, Data: randomBytes(size)})
			c.must(err)
			acks = append(acks, ack)
		}
		ctx := servertest.Context(c)
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				c.Fatal(err)
			case <-ctx.Done():
				c.Fatal("a publish is not acknowledged")
			}
		}
	}
}

// keys returns the subjects S.from to S.to, without the latter.
func keys(from, to int) (subjects []string) {
	for i := from; i < to; i++ {
		subjects = append(subjects, fmt.Sprint("S.", i))
	}
	return subjects
}

func (c *cluster) leader(stream string) (replica seam.Machine) {
	c.Helper()
	servertest.WaitUntil(c, "the stream has a leader", func() bool {
		return slices.ContainsFunc(c.servers, func(srv *server.Server) (found bool) {
			replica, found = seam.FindStream(srv, account, stream)
			return found && (!srv.JetStreamIsClustered() || srv.JetStreamIsStreamLeader(account, stream))
		})
	})
	return replica
}

// An entry is a message, or another entry of an archive.
type entry struct {
	name, header, payload string
	seq                   uint64
	time                  int64
}

// stored returns the messages that the stream's leader has now.
func (c *cluster) stored(stream string) (messages []entry) {
	c.Helper()
	messageStore := c.leader(stream).Store()
	for next := uint64(1); ; {
		stored, _, err := messageStore.LoadNextMsg(">", true, next, nil)
		m, err := seam.ReadIfPresent(stored, err)
		c.must(err)
		if m == nil {
			return messages
		}
		messages = append(messages, entry{m.Subject, string(m.Header), string(m.Body), m.Seq, m.Time})
		next = m.Seq + 1
	}
}

// pinned returns the files and directories that snapshots have on the servers' disks.
func (c *cluster) pinned() (paths []string) {
	for _, srv := range c.servers {
		found, err := filepath.Glob(filepath.Join(srv.StoreDir(), account, "__snapshots__", "*"))
		c.must(err)
		paths = append(paths, found...)
	}
	return paths
}

func (c *cluster) waitUntilReleased() {
	c.Helper()
	servertest.WaitUntil(c, "the pins are gone", func() bool { return len(c.pinned()) == 0 })
}

// A download is a snapshot that is being received.
type download struct {
	*cluster

	response struct {
		server.JSApiStreamSnapshotResponse

		SourcePositions json.RawMessage `json:"source_positions"`
	}
	sub  *nats.Subscription
	data bytes.Buffer
	last *nats.Msg // the message that ended the snapshot
}

// slow makes the server wait for an ack after each small chunk.
var slow = server.JSApiStreamSnapshotRequest{ChunkSize: 8 << 10, WindowSize: 8 << 10}

func (c *cluster) request(stream string, request server.JSApiStreamSnapshotRequest) *download {
	c.Helper()
	sub, err := c.nc.SubscribeSync(c.nc.NewInbox())
	c.must(err)
	request.DeliverSubject = sub.Subject
	body, err := json.Marshal(request)
	c.must(err)
	reply, err := c.nc.Request(fmt.Sprintf(server.JSApiStreamSnapshotT, stream), body, servertest.WaitTimeout)
	c.must(err)
	d := &download{cluster: c, sub: sub}
	c.must(json.Unmarshal(reply.Data, &d.response))
	c.must(d.response.ToError())
	return d
}

// next receives and acknowledges a chunk, unless the snapshot has ended.
func (d *download) next() {
	d.Helper()
	if d.last != nil {
		return
	}
	m, err := d.sub.NextMsg(servertest.WaitTimeout)
	d.must(err)
	d.data.Write(m.Data)
	if m.Reply != "" {
		d.must(m.Respond(nil))
	}
	if len(m.Data) == 0 {
		d.last = m
	}
}

// finish receives the remaining chunks, and returns the final status.
func (d *download) finish() string {
	d.Helper()
	for d.last == nil {
		d.next()
	}
	return strings.TrimSpace(d.last.Header.Get("Status") + " " + d.last.Header.Get("Description"))
}

// entries receives a snapshot that must succeed, and returns its messages and its other entries.
func (d *download) entries() (messages, others []entry) {
	d.Helper()
	if status := d.finish(); status != "" && status != "204" {
		d.Fatalf("the snapshot ended with %q", status)
	}
	r := archive.NewReader(s2.NewReader(bytes.NewReader(d.data.Bytes())))
	for {
		h, err := r.Next()
		d.must(err)
		if *h == (archive.Header{}) {
			return messages, others
		}
		content, err := io.ReadAll(r)
		d.must(err)
		e := entry{h.Name, string(content[:h.HeaderSize]), string(content[h.HeaderSize:]), h.Sequence, h.Timestamp}
		if e.seq > 0 {
			messages = append(messages, e)
		} else {
			others = append(others, e)
		}
	}
}

func (d *download) mustHave(want []entry) {
	d.Helper()
	if got, _ := d.entries(); !slices.Equal(got, want) || d.response.State.Msgs != uint64(len(want)) {
		d.Fatalf("the snapshot differs from the stream: it has %d messages, its state has %d, and the stream had %d",
			len(got), d.response.State.Msgs, len(want))
	}
}
