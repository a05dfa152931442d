package membershipd

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func TestUsersLearnOnlyTheNamesThatTheyMayRead(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "PAYROLL", Replicas: 1}); err != nil {
		t.Fatal(err)
	}
	s.role(t, ordersReader("shop"))
	shop, monitor := s.user(t, "shop", "shop", 1), s.user(t, "watcher", access.RoleMonitor, 2)

	for nc, want := range map[*nats.Conn][]string{shop: {"ORDERS"}, monitor: {"ORDERS", "PAYROLL"}} {
		names, err := insist(t.Context(), streams.Client{NC: nc}.StreamNames)
		if err != nil || !slices.Equal(names, want) {
			t.Errorf("the names of the streams are %v, want %v: %v", names, want, err)
		}
		var reply *nats.Msg
		servertest.RetryUntil(t, "the status counts the unreplicated stream", func(ctx context.Context) bool {
			var status health.Status
			reply, err = nc.RequestWithContext(ctx, control.SubjectStatus, []byte("{}"))
			return err == nil && json.Unmarshal(reply.Data, &status) == nil && status.Data.Unreplicated.Count > 0
		})
		if strings.Contains(string(reply.Data), "PAYROLL") != (nc == monitor) {
			t.Errorf("a user who may see %v gets the status %s", want, reply.Data)
		}
		if _, err := (streams.Client{NC: nc}).StreamInfo(t.Context(), "ORDERS"); err != nil {
			t.Error(err)
		}
		if refusedFor(t, nc, "$JS.API.STREAM.INFO.ORDERS", `{"subjects_filter":">"}`, "_R_.") != (nc == monitor) {
			t.Errorf("only a reader of the messages may list their subjects: %v", nc.LastError())
		}
	}
	if name, err := servertest.JetStream(t, shop).StreamNameBySubject(t.Context(), "orders.1"); name != "ORDERS" {
		t.Errorf("the lookup by subject returns %q, %v", name, err)
	}
}
