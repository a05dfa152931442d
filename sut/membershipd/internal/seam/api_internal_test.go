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
	js, err := nc.JetStream(nats.MaxWait(servertest.Patience))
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
		if err := Intercept(srv, subject, (*Call).Proceed); !errors.Is(err, ErrServer) {
			t.Errorf("%s: %v", subject, err)
		}
	}
}
