package seam

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestIntercept(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	srv, nc := standalone(t)
	js, err := nc.JetStream(nats.MaxWait(servertest.WaitTimeout))
	must(err)

	for _, edit := range [][2]string{{"second", "third"}, {"first", "second"}} {
		must(Intercept(srv, server.JSApiStreamCreate, func(c *Call) {
			if strings.HasSuffix(c.Subject, ".REFUSED") {
				go c.Refuse(server.NewJSStreamNameExistError())
				return
			}
			c.Body = bytes.ReplaceAll(c.Body, []byte(edit[0]), []byte(edit[1]))
			go c.Proceed()
		}))
	}
	info, err := js.AddStream(&nats.StreamConfig{Name: "EDITED", Description: "first"})
	must(err)
	if info.Config.Description != "third" {
		t.Errorf("the server got the description %q", info.Config.Description)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "REFUSED"}); !errors.Is(err, nats.ErrStreamNameAlreadyInUse) {
		t.Errorf("a refused call returns %v", err)
	}
	must(Intercept(srv, server.JSApiConsumerCreateEx, (*Call).Proceed))
	for _, subject := range []string{"$JS.API.STREAM", "$JS.API.NONE", "$JS.API.STREAM.CREATE.>"} {
		if err := Intercept(srv, subject, (*Call).Proceed); !errors.Is(err, ErrServerMismatch) {
			t.Errorf("%s: %v", subject, err)
		}
	}
}

func TestHandlersDecodeARequestOnce(t *testing.T) {
	srv, nc := standalone(t)
	senders := make(chan *server.ClientInfo, 2)
	for range cap(senders) {
		if err := Intercept(srv, server.JSApiStreamInfo, func(c *Call) { senders <- c.sender; c.Proceed() }); err != nil {
			t.Fatal(err)
		}
	}
	var earlier *server.ClientInfo
	for range 10 {
		if _, err := nc.Request("$JS.API.STREAM.INFO.NONE", nil, servertest.WaitTimeout); err != nil {
			t.Fatal(err)
		}
		first, second := <-senders, <-senders
		if first != second || first == earlier {
			t.Fatalf("the handlers got the senders %p and %p, after %p for the previous request", first, second, earlier)
		}
		earlier = first
	}
}

func TestOnlyALateCallCopiesTheWorkersClient(t *testing.T) {
	srv, worker := new(server.Server), newClient()
	*clientServer.of(worker) = srv
	prompt, late := borrowedClient{client: worker}, borrowedClient{client: worker}
	prompt.use(func(*client) {})
	prompt.giveBack()
	if prompt.client != worker {
		t.Error("a call that has proceeded gets a copy")
	}
	late.giveBack()
	*clientServer.of(worker) = nil
	late.use(func(c *client) {
		if *clientServer.of(c) != srv {
			t.Error("a late call sees the worker's next request")
		}
	})
}
