package control_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestAnotherServerIsAskedOnlyIfNothingWasDone(t *testing.T) {
	const done, unavailable, unknown = control.Code(""), control.Unavailable, control.Unknown
	for name, tc := range map[string]struct {
		answers []control.Code
		asked   []int
		want    control.Code
	}{
		"one starts":          {[]control.Code{unavailable, done, done}, []int{1, 1, 0}, done},
		"no quorum":           {[]control.Code{unavailable, unavailable, unavailable}, []int{1, 1, 1}, unavailable},
		"the first may have":  {[]control.Code{unknown, done}, []int{1, 0}, unknown},
		"the second may have": {[]control.Code{unavailable, unknown, done}, []int{1, 1, 0}, unknown},
		"denied":              {[]control.Code{control.Denied, done}, []int{1, 0}, control.Denied},
	} {
		t.Run(name, func(t *testing.T) {
			key, err := nkeys.CreateUser()
			if err != nil {
				t.Fatal(err)
			}
			o := client.Options{Key: key, InOrder: true}
			var nodes []*nats.Conn
			for _, code := range tc.answers {
				url, node := answering(t, code)
				nodes, o.Servers = append(nodes, node), append(o.Servers, url)
			}
			c, err := control.Dial(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			got := done
			_, err = c.Put(t.Context(), "name", "value", nil)
			if e, ok := errors.AsType[*control.Error](err); ok {
				got = e.Code
			}
			var asked []int
			for _, node := range nodes {
				asked = append(asked, int(node.Stats().InMsgs))
			}
			if got != tc.want || !slices.Equal(asked, tc.asked) {
				t.Errorf("got %v after %v calls, want %q after %v", err, asked, tc.want, tc.asked)
			}
		})
	}
}

// answering starts a server without routes, and returns the connection that answers its calls.
func answering(t *testing.T, code control.Code) (url string, _ *nats.Conn) {
	srv := servertest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT,
		NoLog: true, NoSigs: true, AlwaysEnableNonce: true})
	nc := servertest.Connect(t, srv)
	_, err := nc.Subscribe("unibus.v1.>", func(m *nats.Msg) {
		header := nats.Header{micro.ErrorCodeHeader: {string(code)}}
		_ = m.RespondMsg(&nats.Msg{Header: header, Data: []byte(`{"revision":1}`)})
	})
	if err := errors.Join(err, servertest.Flush(nc)); err != nil {
		t.Fatal(err)
	}
	return srv.ClientURL(), nc
}
