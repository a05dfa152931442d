package fence_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const name = "S"

// A cluster is three servers that enforce fences, with a stream S that has one message and the consumer c.
type cluster struct {
	jetstream.JetStream
	t      *testing.T
	config jetstream.StreamConfig // of the stream without a fence
	stream jetstream.Stream

	servers []*server.Server
	options []*server.Options // of each server
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, replicas int) cluster {
	t.Helper()
	var servers []*server.Server
	all := servertest.Cluster(t, 3, "")
	for _, options := range all {
		options.SyncAlways = true // so that publishes queue up
		servers = append(servers, servertest.Start(t, options))
	}
	servertest.WaitForRoutes(t, servers)
	c := cluster{JetStream: servertest.JetStream(t, servertest.Connect(t, servers[0])), t: t,
		config:  jetstream.StreamConfig{Name: name, Subjects: []string{"s"}, Replicas: replicas},
		servers: servers, options: all}
	for _, srv := range servers {
		must(t, fence.Enforce(t.Context(), srv))
	}
	servertest.RetryUntil(t, "the stream has a consumer and a message", func(ctx context.Context) bool {
		var err error
		if c.stream, err = c.CreateStream(ctx, c.config); err != nil {
			return false
		}
		if _, err = c.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c"}); err != nil {
			return false
		}
		_, err = c.Publish(ctx, "s", nil)
		return err == nil
	})
	return c
}

// response holds the fields of all API responses that these tests read.
type response struct {
	fence.Settlement
	Error *jetstream.APIError `json:"error"`
}

// command sends a request as a restore or a move does.
func (c cluster) command(api string, purpose fence.Purpose, body []byte) (r response) {
	c.t.Helper()
	msg, err := c.Conn().RequestMsgWithContext(servertest.Context(c.t), &nats.Msg{Subject: "$JS.API." + api + "." + name,
		Header: nats.Header{fence.Header: {string(purpose)}}, Data: body})
	must(c.t, err)
	must(c.t, json.Unmarshal(msg.Data, &r))
	return r
}

// setFence gives the stream the stamp and its subject prefix, and returns the new configuration.
func (c cluster) setFence(stamp fence.Stamp) jetstream.StreamConfig {
	c.t.Helper()
	stamp.RunID = "RUN"
	config := c.config
	config.Subjects, config.Description = []string{stamp.Stage.Prefix() + "s"}, stamp.String()
	body, err := json.Marshal(config)
	must(c.t, err)
	if r := c.command("STREAM.UPDATE", fence.Pass, body); r.Error != nil {
		c.t.Fatal(r.Error)
	}
	return config
}

// isOffline looks at the text, because nats.go does not wrap the API error of every request.
func isOffline(err error) bool {
	return strings.Contains(fmt.Sprint(err), fmt.Sprint("err_code=", server.JSStreamOfflineReasonErrF))
}

func errorOf[T any](_ T, err error) error { return err }

func TestClientsCannotChangeAFencedStream(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	ctx := servertest.Context(t)
	changes := []struct {
		what string
		send func() error
	}{
		{"declare", func() error { return errorOf(c.CreateOrUpdateStream(ctx, c.config)) }},
		{"delete a message", func() error { return c.stream.DeleteMsg(ctx, 1) }},
		{"purge", func() error { return c.stream.Purge(ctx) }},
		{"add a consumer", func() error {
			return errorOf(c.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "d"}))
		}},
		{"resume a consumer", func() error { return errorOf(c.stream.ResumeConsumer(ctx, "c")) }},
		{"delete a consumer", func() error { return c.stream.DeleteConsumer(ctx, "c") }},
	}
	for _, stage := range []fence.Stage{fence.Leaving, fence.Arriving, fence.Restoring, fence.Replacing} {
		c.setFence(fence.Stamp{Stage: stage, Frozen: true})
		for _, change := range changes {
			if err := change.send(); !isOffline(err) || !strings.Contains(err.Error(), "run it again") {
				t.Errorf("%s: %s: %v", stage, change.what, err)
			}
		}
	}
	watcher, err := c.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy})
	must(t, err)
	must(t, c.stream.DeleteConsumer(ctx, watcher.CachedInfo().Name))

	c.setFence(fence.Stamp{})
	for _, change := range changes {
		if err := change.send(); err != nil {
			t.Errorf("after the fence: %s: %v", change.what, err)
		}
	}
}

func TestAMovedStreamStaysClosedButManageable(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	ctx, fenced := servertest.Context(t), c.setFence(fence.Stamp{Stage: fence.Left, Frozen: true})
	if _, err := c.UpdateStream(ctx, c.config); !isOffline(err) {
		t.Errorf("a declaration: %v", err)
	}
	fenced.MaxAge = time.Hour
	must(t, errorOf(c.UpdateStream(ctx, fenced)))
	must(t, c.DeleteStream(ctx, name))
}

func TestTheCommandOfAnEarlierReleaseCanLiftItsFence(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.setFence(fence.Stamp{Stage: fence.Replacing})
	must(t, errorOf(c.UpdateStream(servertest.Context(t), c.config)))
}

func TestASettledStreamHasAllThatItAcknowledges(t *testing.T) {
	t.Parallel()
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			t.Parallel()
			c := start(t, replicas)
			if r := c.command("STREAM.INFO", fence.Settle, nil); !r.Enforced || r.Settled {
				t.Errorf("before the fence: %+v", r)
			}
			var acks []jetstream.PubAckFuture
			for range 3000 {
				ack, err := c.PublishAsync("s", make([]byte, 1000), jetstream.WithRetryAttempts(0))
				must(t, err)
				acks = append(acks, ack)
			}
			c.setFence(fence.Stamp{Stage: fence.Replacing, Frozen: true})
			servertest.WaitUntil(t, "the stream settles", func() bool {
				return c.command("STREAM.INFO", fence.Settle, nil).Settled
			})
			settled, err := c.stream.Info(servertest.Context(t))
			must(t, err)
			// A publish that is on its way to the stream at the time of the fence gets no response at all.
			const silence = time.Second // in which no late ack may arrive
			wait, cancel := context.WithTimeout(t.Context(), silence)
			defer cancel()
			var refusal error
			for _, ack := range acks {
				select {
				case stored := <-ack.Ok():
					if stored.Sequence > settled.State.LastSeq {
						t.Fatalf("message %d was stored after the stream settled at %d", stored.Sequence, settled.State.LastSeq)
					}
				case refusal = <-ack.Err():
				case <-wait.Done():
				}
			}
			t.Logf("the last publish that was refused: %v", refusal)
		})
	}
}

// A replica that has just been read from disk has no Raft node, like the only replica of a stream. Its fence may have
// been lifted meanwhile, and the real leader gets the same request. So its refusal of a deletion could be false.
func TestARestartedReplicaDoesNotAnswerForTheLeader(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.setFence(fence.Stamp{Stage: fence.Restoring, Frozen: true})
	servertest.WaitUntil(t, "the replica is fenced", func() bool {
		replica, ok := seam.FindStream(c.servers[0], server.DEFAULT_GLOBAL_ACCOUNT, name)
		return ok && replica.Config().Description != ""
	})
	for _, srv := range c.servers {
		srv.Shutdown()
		srv.WaitForShutdown()
	}
	alone := servertest.Start(t, c.options[0])
	must(t, fence.Enforce(t.Context(), alone))
	nc := servertest.Connect(t, alone)

	const silence = time.Second
	for api, purpose := range map[string]fence.Purpose{"MSG.DELETE": "", "PURGE": "", "INFO": fence.Settle} {
		request := &nats.Msg{Subject: "$JS.API.STREAM." + api + "." + name, Header: nats.Header{}}
		if purpose != "" {
			request.Header.Set(fence.Header, string(purpose))
		}
		reply, err := nc.RequestMsg(request, silence)
		if errors.Is(err, nats.ErrTimeout) {
			continue
		}
		must(t, err)
		// After some seconds, the server itself says that it has no meta leader.
		if !strings.Contains(string(reply.Data), server.NewJSClusterNotAvailError().Description) {
			t.Errorf("%s: the replica responds with %s", api, reply.Data)
		}
	}
}

func TestAReplacedStreamIsDeletedOnlyWhileFenced(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	if r := c.command("STREAM.DELETE", fence.Replace, nil); r.Error == nil {
		t.Fatal("an open stream was deleted")
	}
	c.setFence(fence.Stamp{Stage: fence.Replacing, Frozen: true})
	if r := c.command("STREAM.DELETE", fence.Replace, nil); r.Error != nil {
		t.Fatal(r.Error)
	}
}

func TestStampsSurviveTheDescription(t *testing.T) {
	since := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	for text, want := range map[string]fence.Stamp{
		"[left: membershipd move K3 at 2026-01-02T15:04:05.000Z]": {Stage: fence.Left, RunID: "K3", Since: since},
		"[restoring: membershipd restore K3 at 2026-01-02T15:04:05.000Z up to 7 and frozen]": {
			Stage: fence.Restoring, RunID: "K3", Since: since, LastUploadedSeq: 7, Frozen: true},
	} {
		if original, got := fence.CutStamp("Orders"+text, nil); original != "Orders" || got != want || got.String() != text {
			t.Errorf("%s: got %q and %+v", text, original, got)
		}
	}
}
