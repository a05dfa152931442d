package users

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// mutingLogin admits every client, and sets whether the server tells it of "no responders".
type mutingLogin struct{ muted bool }

func (l mutingLogin) Check(c server.ClientAuthentication) bool {
	(&router{options: c.GetOpts()}).MuteNoResponders(l.muted)
	return true
}

func TestARouterMutesTheServersNoResponders(t *testing.T) {
	for muted, want := range map[bool]int{false: 1, true: 0} {
		srv := servertest.Start(t, &server.Options{DontListen: true, CustomClientAuthentication: mutingLogin{muted}})
		nc := servertest.Connect(t, srv)
		replies, err := nc.SubscribeSync("reply")
		if err := errors.Join(err, nc.PublishRequest("nobody", "reply", nil), servertest.Flush(nc)); err != nil {
			t.Fatal(err)
		}
		if got, _, _ := replies.Pending(); got != want {
			t.Errorf("muted: %t; got %d replies, want %d", muted, got, want)
		}
	}
}
