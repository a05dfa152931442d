package membershipd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// losesAck takes the first ack for a disconnect.
type losesAck struct {
	jetstream.JetStream

	lost atomic.Bool
}

func (l *losesAck) PublishMsg(ctx context.Context, m *nats.Msg, o ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	first := !l.lost.Swap(true)
	ack, err := l.JetStream.PublishMsg(ctx, m, o...)
	if first {
		return nil, nats.ErrDisconnected
	}
	return ack, err
}

func TestAPublishWithALostAckIsStoredOnce(t *testing.T) {
	t.Parallel()
	var servers []*server.Server
	for _, o := range servertest.Cluster(t, 3,
		`authorization { users: [{user: admin}, {user: blind, permissions: {publish: {deny: ["$JS.>"]}}}] }`) {
		servers = append(servers, servertest.Start(t, o))
	}
	servertest.WaitForRoutes(t, servers)
	srv := servers[0]
	admin := servertest.JetStream(t, servertest.Connect(t, srv, nats.UserInfo("admin", "")))
	blind := servertest.JetStream(t, servertest.Connect(t, srv, nats.UserInfo("blind", "")))
	unknown := context.DeadlineExceeded
	for i, c := range []struct {
		js     jetstream.JetStream
		config jetstream.StreamConfig
		header nats.Header
		want   error
	}{
		{js: admin},
		{js: admin, config: jetstream.StreamConfig{AllowMsgCounter: true}, header: nats.Header{"Nats-Incr": {"1"}}},
		{js: admin, config: jetstream.StreamConfig{MaxMsgs: 1, Discard: jetstream.DiscardNew}},
		{js: admin, config: jetstream.StreamConfig{Sources: []*jetstream.StreamSource{{Name: "NONE"}}}, want: unknown},
		{js: admin, config: jetstream.StreamConfig{Duplicates: time.Second}, want: unknown},
		{js: admin, config: jetstream.StreamConfig{Replicas: 1}, want: unknown},
		{js: admin, header: nats.Header{jetstream.ExpectedLastSeqHeader: {"0"}}}, // the ID is checked first
		{js: blind, want: unknown},
	} {
		ctx, name := servertest.Context(t), fmt.Sprint("S", i)
		c.config.Name, c.config.Subjects, c.config.Replicas = name, []string{name}, cmp.Or(c.config.Replicas, 3)
		stream, err := PatientJetStream{admin}.CreateStream(ctx, c.config)
		if err != nil {
			t.Fatal(err)
		}
		servertest.WaitUntil(t, "publishes reach "+name, func() bool {
			return srv.GlobalAccount().SubscriptionInterest(name)
		})
		_, err = client.Publish(ctx, &losesAck{JetStream: c.js}, &nats.Msg{Subject: name, Header: c.header})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		if info, err := stream.Info(ctx); err != nil || info.State.LastSeq != 1 {
			t.Errorf("%s: want one message, got %+v: %v", name, info, err)
		}
	}
}
