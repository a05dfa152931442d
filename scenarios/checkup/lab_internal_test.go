//go:build lab

package checkup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// labStates are what becomes of a lab before the tools look at it.
var labStates = []struct {
	name  string
	bring func(*lab)
}{
	{"healthy, idle", func(*lab) {}},
	{"healthy, busy", (*lab).keepWriting},
	{"healthy, a leaf's domain has a stream of the same name", (*lab).addLeaf},
	{"one server is down", func(l *lab) { l.servers[2].Shutdown() }},
	{"two servers are down", func(l *lab) { l.servers[1].Shutdown(); l.servers[2].Shutdown() }},
	{"a replica lost a block, idle", (*lab).loseBlock},
	{"a replica lost a block, busy", func(l *lab) { l.loseBlock(); l.keepWriting() }},
	{"a mirror's origin is deleted", (*lab).orphanMirror},
	{"a mirror's origin is created again", func(l *lab) {
		l.orphanMirror()
		l.add(jetstream.StreamConfig{Name: "TILL", Replicas: 3})
		l.publish("TILL", 5, 1)
	}},
	{"a consumer's ack window is full", func(l *lab) {
		_, err := l.billing.Fetch(labAckWindow)
		noError(l.t, err)
	}},
	{"a consumer filters on a subject that was removed", func(l *lab) {
		l.add(jetstream.StreamConfig{Name: "ORDERS", Replicas: 3, Subjects: []string{"sales"}})
	}},
	{"a full stream refuses messages", func(l *lab) {
		l.add(jetstream.StreamConfig{Name: "JOBS", Replicas: 3, MaxMsgs: 5, Discard: jetstream.DiscardNew})
		l.publish("JOBS", 5, 1)
	}},
	{"an account has all the streams that it may", func(l *lab) {
		for _, name := range []string{"A", "B", "C", "D"} {
			l.add(jetstream.StreamConfig{Name: name, Replicas: 3})
		}
	}},
	{"a stream has two replicas", func(l *lab) { l.add(jetstream.StreamConfig{Name: "PAIR", Replicas: 2}) }},
}

const labAckWindow = 10

// lab is three servers with the stream ORDERS and its consumer billing.
type lab struct {
	t       *testing.T
	servers testCluster
	js      jetstream.JetStream
	orders  jetstream.Stream
	billing jetstream.Consumer
	streams map[string]jetstream.StreamConfig
}

func newLab(t *testing.T) *lab {
	config := strings.Replace(testAccounts, "enabled", "{max_streams: 5}", 1) + `leafnodes {listen: "127.0.0.1:-1"}`
	l := &lab{t: t, servers: startCluster(t, config), streams: map[string]jetstream.StreamConfig{}}
	l.js = l.servers.jetStream(t, "app")
	l.orders = l.add(jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	l.publish("ORDERS", 100, 1)
	var err error
	l.billing, err = l.orders.CreateConsumer(t.Context(), jetstream.ConsumerConfig{
		Durable: "billing", FilterSubject: "ORDERS", MaxAckPending: labAckWindow})
	noError(t, err)
	return l
}

func (l *lab) add(config jetstream.StreamConfig) jetstream.Stream {
	st, err := l.js.CreateOrUpdateStream(l.t.Context(), config)
	noError(l.t, err)
	l.streams[config.Name] = config
	return st
}

func (l *lab) publish(subject string, messages, size int) {
	for range messages {
		_, err := l.js.Publish(l.t.Context(), subject, make([]byte, size))
		noError(l.t, err)
	}
}

func (l *lab) keepWriting() {
	go func() {
		for await.Sleep(l.t.Context(), 20*time.Millisecond) {
			_ = l.js.Conn().Publish("ORDERS", nil) // it fails only at the end
		}
	}()
}

func (l *lab) addLeaf() {
	hub, err := l.servers[0].Varz(nil)
	noError(l.t, err)
	leaf := startNode(l.t, "edge", "domain: edge", testAccounts+fmt.Sprintf(`leafnodes {remotes: [
		{url: "nats://app:app@127.0.0.1:%d", account: APP}, {url: "nats://sys:sys@127.0.0.1:%[1]d", account: "$SYS"}]}`,
		hub.LeafNode.Port))
	_, err = testCluster{leaf}.jetStream(l.t, "app").CreateStream(l.t.Context(),
		jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"edge"}, Storage: jetstream.MemoryStorage})
	noError(l.t, err)
}

// loseBlock removes the second of three blocks from a stopped follower.
func (l *lab) loseBlock() {
	l.publish("ORDERS", 300, 64<<10)
	followers := l.servers[1:]
	victim := followers[slices.IndexFunc(followers, func(s *server.Server) bool {
		return !s.JetStreamIsStreamLeader("APP", "ORDERS")
	})]
	store := victim.StoreDir()
	victim.Shutdown()
	victim.WaitForShutdown()
	for _, file := range []string{"2.blk", "index.db"} {
		noError(l.t, os.Remove(filepath.Join(store, "APP/streams/ORDERS/msgs", file)))
	}
	options, err := server.ProcessConfigFile(filepath.Join(store, "../nats.conf"))
	noError(l.t, err)
	options.NoLog, options.NoSigs = true, true
	again, err := server.NewServer(options)
	noError(l.t, err)
	again.Start()
	l.t.Cleanup(again.Shutdown)
}

func (l *lab) orphanMirror() {
	l.add(jetstream.StreamConfig{Name: "TILL", Replicas: 3})
	l.publish("TILL", 20, 1)
	mirror := l.add(jetstream.StreamConfig{Name: "COPY", Replicas: 3, Mirror: &jetstream.StreamSource{Name: "TILL"}})
	eventually(l.t, "the mirror", func() bool {
		info, err := mirror.Info(l.t.Context())
		return err == nil && info.State.Msgs == 20
	})
	noError(l.t, l.js.DeleteStream(l.t.Context(), "TILL"))
	delete(l.streams, "TILL")
}
