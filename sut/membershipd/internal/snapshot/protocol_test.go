package snapshot_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// These tests compare the daemon's snapshots with those of nats-server, so they also detect a release that changes the
// protocol.

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(2) // see keyCount
	os.Exit(m.Run())
}

func randomBytes(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	return b
}

func TestRefusalsAreThoseOfTheServer(t *testing.T) {
	t.Parallel()
	ours, theirs := setup{}.start(t), setup{plain: true}.start(t)
	ours.create(jetstream.StreamConfig{Name: "S"})
	theirs.create(jetstream.StreamConfig{Name: "S"})
	bodies := []string{"", "{}", " { } ", "null", "[]", "{", `{"deliver_subject":1}`, `{"deliver_subject":"a"}}`,
		`{"deliver_subject":"a","unknown":1}`, `{"deliver_subject":"a","jsck":true,"chunk_size":-1}`}
	for _, subject := range []string{"", "a.*", "a b", "a..b", "_R_", "_R_.a", "_GR_.a", "$GR.a", "$JS", "$JS.API",
		"$JS.API.INFO", "$JS.ACK.a", "$JS.FC.a", "$JS.SNAPSHOT.a", "$JS.EVENT.a", "$JS.hub.API.INFO", "$JS.other", "$KV.a"} {
		bodies = append(bodies, fmt.Sprintf(`{"deliver_subject":%q}`, subject))
	}
	answer := func(c *cluster, request nats.Msg) (response server.ApiResponse) {
		reply, err := c.nc.RequestMsg(&request, servertest.WaitTimeout)
		c.must(err)
		c.must(json.Unmarshal(reply.Data, &response))
		return response
	}
	var requests []nats.Msg
	for _, stream := range []string{"S", "missing"} {
		for _, body := range bodies {
			requests = append(requests, nats.Msg{Subject: "$JS.API.STREAM.SNAPSHOT." + stream, Data: []byte(body)})
		}
	}
	for _, level := range []string{"1", "1000", "high"} {
		requests = append(requests, nats.Msg{Subject: "$JS.API.STREAM.SNAPSHOT.S", Data: []byte(`{"deliver_subject":"a"}`),
			Header: nats.Header{server.JSRequiredApiLevel: {level}}})
	}
	for _, request := range requests {
		if got, want := answer(ours, request), answer(theirs, request); !reflect.DeepEqual(got, want) {
			t.Errorf("%s %s %v: got %+v, want %+v", request.Subject, request.Data, request.Header, got, want)
		}
	}
}

// withConsumers returns a cluster whose stream S has consumers in several states. Its content is always the same.
func (s setup) withConsumers(t *testing.T, count int) *cluster {
	t.Helper()
	c := s.start(t)
	stream := c.create(jetstream.StreamConfig{Name: "S"})
	c.put(1000, nil, keys(0, 10)...)
	for i := range count {
		config := jetstream.ConsumerConfig{Durable: fmt.Sprint("C", i), Replicas: 1, AckWait: 10 * servertest.WaitTimeout}
		consumer, err := stream.CreateConsumer(t.Context(), config)
		c.must(err)
		for delivery := range i % 4 {
			var m jetstream.Msg
			servertest.WaitUntil(t, "the consumer takes pull requests", func() bool {
				m, err = servertest.Next(consumer)
				return !errors.Is(err, nats.ErrNoResponders)
			})
			c.must(err)
			if delivery != 1 {
				c.waitForSubscriber(m.Reply())
				c.must(m.DoubleAck(servertest.Context(t)))
			}
		}
	}
	return c
}

func TestArchiveAndAdvisoriesAreThoseOfTheServer(t *testing.T) {
	t.Parallel()
	subscribe := func(c *cluster) *nats.Subscription {
		advisories, err := c.nc.SubscribeSync("$JS.EVENT.ADVISORY.STREAM.*.S")
		c.must(err)
		c.waitForSubscriber(server.JSAdvisoryStreamSnapshotCreatePre + ".S")
		return advisories
	}
	// describe returns all that a client sees of a snapshot, without the times.
	describe := func(c *cluster, advisories *nats.Subscription, r server.JSApiStreamSnapshotRequest) (lines []string) {
		d := c.request("S", r)
		messages, others := d.entries()
		for _, e := range others {
			var content struct {
				server.StreamState

				Config *server.ConsumerConfig `json:"config"`
				State  *server.ConsumerState  `json:"state"`
			}
			c.must(json.Unmarshal([]byte(e.payload), &content))
			if content.State != nil {
				for _, pending := range content.State.Pending {
					pending.Timestamp = 0
				}
			}
			content.FirstTime, content.LastTime = server.StreamState{}.FirstTime, server.StreamState{}.LastTime
			encoded, err := json.Marshal(content)
			c.must(err)
			lines = append(lines, e.name+" "+string(encoded))
		}
		slices.Sort(lines)
		// The response counts only the consumers that have a replica on the stream's leader.
		countsLocal := d.response.State.Consumers == c.leader("S").Store().State().Consumers
		lines = append(lines, fmt.Sprint(len(messages), d.response.Type, countsLocal, d.response.Config.Name))
		for range 2 {
			m, err := advisories.NextMsg(servertest.WaitTimeout)
			c.must(err)
			var advisory server.JSSnapshotCompleteAdvisory
			c.must(json.Unmarshal(m.Data, &advisory))
			lines = append(lines, fmt.Sprint(m.Subject, advisory.Type, advisory.Stream, advisory.Client.Account, advisory.Error))
		}
		return lines
	}
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("R", nodes), func(t *testing.T) {
			t.Parallel()
			const consumers = 40 // more than are asked at once
			ours := setup{nodes: nodes}.withConsumers(t, consumers)
			theirs := setup{nodes: nodes, plain: true}.withConsumers(t, consumers)
			ourAdvisories, theirAdvisories := subscribe(ours), subscribe(theirs)
			for _, request := range []server.JSApiStreamSnapshotRequest{{}, slow, {NoConsumers: true}} {
				got, want := describe(ours, ourAdvisories, request), describe(theirs, theirAdvisories, request)
				if len(got) != len(want) {
					t.Fatalf("%+v: got %d entries and advisories, want %d", request, len(got), len(want))
				}
				for i := range got {
					if got[i] != want[i] {
						t.Errorf("%+v:\ngot  %s\nwant %s", request, got[i], want[i])
					}
				}
			}
		})
	}
}

func TestServerRestoresTheSnapshot(t *testing.T) {
	t.Parallel()
	c := setup{}.withConsumers(t, 4)
	want := c.stored("S")
	d := c.request("S", slow)
	d.mustHave(want)
	c.must(c.js.DeleteStream(t.Context(), "S"))
	_, err := c.servers[0].GlobalAccount().RestoreStreamV2(d.response.Config, &d.data)
	c.must(err)
	stream, err := c.js.Stream(t.Context(), "S")
	c.must(err)
	if got, consumers := c.stored("S"), stream.CachedInfo().State.Consumers; !slices.Equal(got, want) || consumers != 4 {
		t.Errorf("the restored stream has %d messages and %d consumers", len(got), consumers)
	}
}

func TestSilentConsumerFailsTheSnapshot(t *testing.T) {
	t.Parallel()
	c := setup{nodes: 3}.withConsumers(t, 0)
	c.leader("S")
	// Create consumers until one is on a server that neither leads the stream nor has the test's connection.
	var victim *server.Server
	consumers := 0
	for ; victim == nil; consumers++ {
		consumer, err := c.js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: rand.Text(), Replicas: 1})
		c.must(err)
		for _, srv := range c.servers[1:] {
			if srv.Name() == consumer.CachedInfo().Cluster.Leader && !srv.JetStreamIsStreamLeader(account, "S") {
				victim = srv
			}
		}
	}
	// The victim may have confirmed the consumer before the other servers applied the meta entry. If it also leads the
	// meta group, they would not learn of the consumer until the next election, and a snapshot would not ask for it.
	for _, srv := range c.servers {
		servertest.WaitUntil(t, "each server knows all consumers", func() bool {
			replica, found := seam.FindStream(srv, account, "S")
			return found && len(replica.ConsumerArchives(consumers)) == consumers
		})
	}
	victim.Shutdown()
	servertest.RetryUntil(t, "the API answers", func(ctx context.Context) bool {
		_, err := c.js.Stream(ctx, "S")
		return err == nil
	})
	if status := c.request("S", slow).finish(); !strings.HasPrefix(status, "500 failed to get consumer state") {
		t.Errorf("the snapshot ended with %q", status)
	}
	c.request("S", server.JSApiStreamSnapshotRequest{NoConsumers: true}).mustHave(c.stored("S"))
	c.waitUntilReleased()
}

func BenchmarkSnapshot(b *testing.B) {
	for _, size := range []int{100, 64 << 10} {
		for _, by := range []string{"daemon", "server"} {
			b.Run(fmt.Sprint(size, "B/", by), func(b *testing.B) {
				c := setup{plain: by == "server"}.start(b)
				c.create(jetstream.StreamConfig{Name: "S"})
				replica, _ := seam.FindStream(c.servers[0], account, "S")
				const total = 64 << 20
				for i := range total / size {
					_, _, err := replica.Store().StoreMsg(fmt.Sprint("S.", i%1000), nil, randomBytes(size), 0)
					c.must(err)
				}
				b.SetBytes(total)
				for b.Loop() {
					if status := c.request("S", server.JSApiStreamSnapshotRequest{}).finish(); status != "204" {
						b.Fatal(status)
					}
				}
			})
		}
	}
}
