package control_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestAcknowledgementIsNoAnswer: a stream that stores requests acknowledges them. The client must
// not report that a user is disabled.
func TestAcknowledgementIsNoAnswer(t *testing.T) {
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true,
		AlwaysEnableNonce: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(srv.Shutdown)
	if !srv.ReadyForConnections(servertest.WaitTimeout) {
		t.Fatal("the server does not start")
	}
	nc, err := servertest.Dial(srv.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	answer := `{"stream":"EVIL","seq":1}`
	if _, err := nc.Subscribe("unibus.v1.>", func(m *nats.Msg) { _ = m.Respond([]byte(answer)) }); err != nil {
		t.Fatal(err)
	}
	if err := servertest.Flush(nc); err != nil {
		t.Fatal(err)
	}
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	c, err := control.Dial(t.Context(), client.Options{Servers: []string{srv.ClientURL()}, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.DisableUser(t.Context(), "eve")
	if e, ok := errors.AsType[*control.Error](err); !ok || e.Code != control.Unknown {
		t.Errorf("an acknowledgement is taken for an answer: %v", err)
	}
}
