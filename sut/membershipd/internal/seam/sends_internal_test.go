package seam

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestOnlyNewsAboutConnectionsIsSent(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	options := servertest.Standalone(t.TempDir())
	must(options.ProcessConfigString(`accounts {
		A: {jetstream: enabled, users: [{user: a, password: a}]}
		$SYS: {users: [{user: sys, password: sys}]}
	}`))
	srv := servertest.Start(t, options)
	FilterSends(srv, server.JSApiStreamCreateResponseType, func(APIResponse) bool { return false })
	sys := servertest.Connect(t, srv, nats.UserInfo("sys", "sys"))
	events, err := sys.SubscribeSync("$SYS.ACCOUNT.A.SERVER.CONNS")
	must(err)
	must(servertest.Flush(sys))

	began := time.Now()
	js, err := servertest.Connect(t, srv, nats.UserInfo("a", "a")).JetStream(nats.MaxWait(servertest.WaitTimeout))
	must(err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "S", Storage: nats.MemoryStorage})
	must(err)
	for i := range 100 {
		_, err = js.AddConsumer("S", &nats.ConsumerConfig{Name: fmt.Sprint(i)})
		must(err)
	}
	servertest.Connect(t, srv, nats.UserInfo("a", "a"))

	sent := map[int]int{} // by the number of connections
	for sent[2] == 0 {
		m, err := events.NextMsg(servertest.WaitTimeout)
		must(err)
		var e server.AccountNumConns
		must(json.Unmarshal(m.Data, &e))
		sent[e.Conns]++
	}
	if limit := 1 + int(time.Since(began)/repeatInterval); sent[1] < 1 || sent[1] > limit {
		t.Errorf("the first connection was announced %d times, want 1 to %d", sent[1], limit)
	}
	for range 2 { // a request gets its reply although the count is unchanged
		_, err := sys.Request("$SYS.REQ.ACCOUNT.A.CONNS", []byte(`{"acc":"A"}`), servertest.WaitTimeout)
		must(err)
	}
}
