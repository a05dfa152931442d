package seam

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func standalone(t *testing.T) (*server.Server, *nats.Conn) {
	t.Helper()
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	return srv, servertest.Connect(t, srv)
}

func request(t *testing.T, nc *nats.Conn, api, body string) {
	t.Helper()
	var response server.ApiResponse
	answer, err := nc.Request("$JS.API."+api, []byte(body), servertest.WaitTimeout)
	if err != nil || json.Unmarshal(answer.Data, &response) != nil || response.Error != nil {
		t.Fatal(api, err, response.Error)
	}
}

// Since 2.15.4 each lookup of a consumer takes the lock of the list.
func TestEachLeavesTheListOfConsumersUnlocked(t *testing.T) {
	t.Parallel()
	srv, nc := standalone(t)
	request(t, nc, "STREAM.CREATE.S", `{"name":"S","subjects":["a","b"]}`)
	for _, name := range []string{"a", "b"} {
		request(t, nc, "CONSUMER.DURABLE.CREATE.S."+name, fmt.Sprintf(
			`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":%[1]q,"ack_policy":"explicit"}}`, name))
	}
	m, _ := FindStream(srv, "$G", "S")
	var visited []string
	m.Consumers().EachAcking("b", func(l Ledger) {
		if list := streamConsumersLock.of(m.stream); servertest.Eventually(list.TryLock) {
			visited = append(visited, l.Name())
			list.Unlock()
		}
	})
	if !slices.Equal(visited, []string{"b"}) {
		t.Errorf("visited %q without the lock, want b", visited)
	}
}
