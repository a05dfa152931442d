package embedded

import (
	"io"
	"net"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// pausedOnce is a server that stays silent on its first connection.
type pausedOnce struct {
	*server.Server
	resumed bool
}

func (p *pausedOnce) InProcessConn() (net.Conn, error) {
	if p.resumed {
		return p.Server.InProcessConn()
	}
	p.resumed = true
	silent, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	return silent, nil
}

func TestInternalLoginSurvivesAPause(t *testing.T) {
	t.Parallel()
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, _ := key.PublicKey() // a new pair has one
	srv := servertest.Start(t, &server.Options{DontListen: true, Nkeys: []*server.NkeyUser{{Nkey: public}}})
	nc, err := Identity{public, key.Sign}.connect(&pausedOnce{Server: srv}, "test")
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
}
