package groupcommit_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/groupcommit"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

type config = jetstream.StreamConfig

// A node is a server that syncs always, with the stream S.
type node struct {
	*testing.T

	dir      string
	keys     store.Keys
	set      *workaround.Set
	streams  *groupcommit.Manager
	failures chan error
	js       jetstream.JetStream
	stream   jetstream.Stream
	replica  seam.Machine
	end      *seam.Appender
}

func newNode(t *testing.T, c config, disable ...string) *node {
	t.Helper()
	return newEncryptedNode(t, "", c, disable...)
}

// newEncryptedNode takes "" for no key.
func newEncryptedNode(t *testing.T, key string, c config, disable ...string) *node {
	t.Helper()
	set, err := workaround.New(disable)
	n := &node{T: t, dir: t.TempDir(), keys: store.Keys{Key: key}, set: set, failures: make(chan error, 1)}
	n.must(err)
	options := servertest.Standalone(n.dir)
	options.SyncAlways, options.JetStreamKey = true, key
	srv := servertest.Start(t, options)
	n.streams = groupcommit.New(srv, seam.NewEvents(slog.Default()), set, func(err error) { n.failures <- err })
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	n.must(n.streams.Start(t.Context(), &tasks))

	n.js = servertest.JetStream(t, servertest.Connect(t, srv))
	c.Name, c.Subjects = "S", []string{"s.*"}
	n.stream, err = n.js.CreateStream(t.Context(), c)
	n.must(err)
	n.replica, _ = seam.FindStream(srv, server.DEFAULT_GLOBAL_ACCOUNT, c.Name)
	n.end = seam.AppenderOf(n.replica.Store())
	n.streams.RefreshStream(n.replica)
	return n
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

// together has all messages wait before the stream takes the first. The subscription gets their answers.
func (n *node) together(msgs []*nats.Msg) *nats.Subscription {
	nc := n.js.Conn()
	answers, err := nc.SubscribeSync(nats.NewInbox())
	n.must(err)
	n.replica.WriteLock().Lock()
	defer n.replica.WriteLock().Unlock()
	for _, m := range msgs {
		m.Reply = answers.Subject
		n.must(nc.PublishMsg(m))
	}
	n.must(servertest.Flush(nc))
	return answers
}

// ask returns the answers to messages that have waited together.
func (n *node) ask(msgs []*nats.Msg) (answers []string) {
	sub := n.together(msgs)
	for range msgs {
		m, err := sub.NextMsg(servertest.WaitTimeout)
		n.must(err)
		answers = append(answers, string(m.Data))
	}
	return answers
}

// fetchAcks takes jobs, and returns their acks unsent.
func (n *node) fetchAcks(count int) (acks []*nats.Msg) {
	worker, err := n.stream.CreateConsumer(n.Context(),
		jetstream.ConsumerConfig{Durable: "worker", AckWait: servertest.WaitTimeout})
	n.must(err)
	// The server answers the call before its pause ends. Until then no group would form.
	servertest.WaitUntil(n.T, "the pause has ended", func() bool { return !n.streams.Paused(n.replica) })
	n.streams.RefreshStream(n.replica)
	for range count {
		job, err := servertest.Next(worker)
		n.must(err)
		acks = append(acks, &nats.Msg{Subject: job.Reply(), Data: server.AckAck})
	}
	return acks
}

// files returns the sizes of the blocks before the last, and how much of that one is only in memory.
func (n *node) files() (earlier string, unwritten int64) {
	now := n.end.Extent()
	paths, _ := filepath.Glob(filepath.Join(n.end.Dir(), "msgs", "*.blk"))
	for _, path := range paths {
		switch info, err := os.Stat(path); {
		case err != nil:
		case info.Name() == fmt.Sprint(now.Last, ".blk"):
			unwritten = int64(now.Size) - info.Size()
		default:
			earlier += fmt.Sprintln(info.Name(), info.Size())
		}
	}
	return fmt.Sprint(earlier, now.Last), unwritten
}

func (n *node) groups() uint64 { return n.set.List()[workaround.GroupCommit].Actions }

func publishes(count int) (msgs []*nats.Msg) {
	for i := range count {
		msgs = append(msgs, &nats.Msg{Subject: fmt.Sprint("s.", i%7), Data: []byte("x")})
	}
	return msgs
}
