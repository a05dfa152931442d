package users

import (
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/memory"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// pausable is a client's socket that hands nothing over while it is locked.
type pausable struct {
	net.Conn
	sync.Mutex
}

func (p *pausable) Dial(network, address string) (_ net.Conn, err error) {
	p.Conn, err = net.Dial(network, address)
	return p, err
}

func (p *pausable) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.Lock()
	defer p.Unlock()
	return n, err
}

func TestABacklogFitsUnlessTheNodeIsFull(t *testing.T) {
	t.Parallel()
	const backlog = 40 // MiB
	b, socket := newBus(t), &pausable{}
	b.put(access.Roles, "app", access.Role{Schema: access.Schema, Name: "app", Publish: []string{"jobs"},
		Subscribe: []string{"jobs"}})
	*b.cache.memory = *memory.NewBudget(backlog<<20, b.cache.log)
	producer, worker := b.login("producer", "app"), b.login("worker", "app", nats.SetCustomDialer(socket))
	_, err := worker.SubscribeSync("jobs")
	err = errors.Join(err, servertest.Flush(worker.Conn))
	socket.Lock()
	defer socket.Unlock()
	for range backlog {
		err = errors.Join(err, producer.Publish("jobs", make([]byte, 1<<20)))
	}
	if err = errors.Join(err, servertest.Flush(producer.Conn)); err != nil || b.srv.NumSlowConsumers() > 0 {
		t.Fatalf("the backlog does not fit: %d slow consumers, error %v", b.srv.NumSlowConsumers(), err)
	}

	go b.cache.memory.Run(t.Context())
	servertest.WaitUntil(t, "the small node closes a connection", func() bool { return b.srv.NumClients() < 2 })
	if err := servertest.Flush(producer.Conn); err != nil {
		t.Errorf("the producer is closed: %v", err)
	}
}
