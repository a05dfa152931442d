package groupcommit_test

import (
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A group evicts message 1 for message 8. A consumer takes that for an ack, or passes the message if it has not
// delivered it yet. After a crash it must not be done with a message that is back.
func TestConsumerStateFollowsTheSync(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config
		key         string
		undelivered bool
	}{
		"bucket":      {config: config{MaxMsgsPerSubject: 1}},
		"messages":    {config: config{MaxMsgs: 7}},
		"bytes":       {config: config{MaxBytes: 250}},
		"queue":       {config: config{MaxMsgs: 7, Retention: jetstream.WorkQueuePolicy}},
		"encrypted":   {config: config{MaxMsgs: 7}, key: "secret"},
		"undelivered": {config: config{MaxMsgs: 7}, undelivered: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newEncryptedNode(t, c.key, c.config)
			n.ask(publishes(7))
			if c.undelivered {
				n.fetchAcks(0)
			} else {
				n.fetchAcks(1)
			}
			defer n.holdGroupAt(8, publishes(2))()
			if c.undelivered {
				inbox, err := n.js.Conn().SubscribeSync(nats.NewInbox())
				n.must(err)
				n.must(n.js.Conn().PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.worker", inbox.Subject, nil))
			}
			servertest.WaitUntil(t, "the consumer's file is done with message 1", func() bool { return n.savedAsDone(1) })
			if _, unwritten := n.files(); unwritten > 0 {
				t.Errorf("%d bytes of the group are only in memory", unwritten)
			}
		})
	}
}

// Another stream may store the advisory, as a dead letter.
func TestEvictionIsAnnouncedAfterTheSync(t *testing.T) {
	t.Parallel()
	n := newNode(t, config{MaxMsgs: 7})
	advisories, err := n.js.Conn().SubscribeSync(server.JSAdvisoryConsumerMsgTerminatedPre + ".>")
	n.must(err)
	n.ask(publishes(7))
	n.fetchAcks(1)
	resume := n.holdGroupAt(8, publishes(2))
	await.Sleep(t.Context(), quiet)
	if early, _, _ := advisories.Pending(); early > 0 {
		t.Error("the advisory has left during the group")
	}
	resume()
	_, err = advisories.NextMsg(servertest.WaitTimeout)
	n.must(err)
}

// holdGroupAt returns when a group of these messages has stored that sequence.
func (n *node) holdGroupAt(at uint64, msgs []*nats.Msg) (resume func()) {
	var reached, resumed sync.WaitGroup
	reached.Add(1)
	resumed.Add(1)
	seam.AfterUpdates(n.replica.Store(), func(msgs int64, seq uint64, _ string) {
		if msgs > 0 && seq == at {
			reached.Done()
			resumed.Wait()
		}
	})
	n.together(msgs)
	reached.Wait()
	return resumed.Done
}

// savedAsDone reports whether the worker would not deliver a message after a crash.
func (n *node) savedAsDone(seq uint64) bool {
	saved, err := n.stored(n.dir).Consumers()
	n.must(err)
	n.must(saved[0].Err)
	return saved[0].Delivered >= seq && !slices.Contains(saved[0].Pending, seq)
}
