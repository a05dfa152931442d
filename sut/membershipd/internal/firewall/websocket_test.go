package firewall_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func startWebsocket(t *testing.T, o server.WebsocketOpts) (srv *server.Server, address string) {
	t.Helper()
	addr := freeAddress(t)
	o.Host, o.Port = addr.IP.String(), addr.Port
	srv = startWith(t, firewall.Options{Websocket: &o})
	srv.Addr() // returns when the ports are open
	return srv, addr.String()
}

func TestWebsocketHasTheSameRules(t *testing.T) {
	t.Parallel()
	own, theirs := secured(t)
	srv, address := startWebsocket(t, server.WebsocketOpts{TLSConfig: own, Compression: true})
	admin := dial(t, srv, "admin")
	_, err := admin.Subscribe("svc.echo", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	if err != nil || servertest.Flush(admin) != nil {
		t.Fatal(err)
	}
	for _, compress := range []bool{false, true} {
		nc, err := servertest.Dial("wss://"+address, nats.UserInfo(alice, ""), nats.Secure(theirs),
			nats.Compression(compress), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		data := bytes.Repeat([]byte("INFO {}\r\n"), 30_000) // no payload is translated
		if m, err := nc.Request("svc.echo", data, servertest.WaitTimeout); err != nil || !bytes.Equal(m.Data, data) {
			t.Errorf("compression %t: no equal echo: %v", compress, err)
		}
		if err := nc.PublishRequest("svc.echo", room, nil); err != nil || servertest.Flush(nc) != nil ||
			!strings.Contains(fmt.Sprint(nc.LastError()), "_R_.reply."+room) {
			t.Errorf("compression %t: a forbidden reply: %v, %v", compress, err, nc.LastError())
		}
	}
}

func TestWebsocketUpgrade(t *testing.T) {
	t.Parallel()
	_, listed := startWebsocket(t, server.WebsocketOpts{AllowedOrigins: []string{"https://App.example.com:443"},
		Headers: map[string]string{"X-Site": "east"}})
	_, same := startWebsocket(t, server.WebsocketOpts{SameOrigin: true})
	for _, c := range []struct {
		address, origin string
		want            int
	}{
		{listed, "", 101}, {listed, "https://app.example.com", 101}, {listed, "http://app.example.com", 403},
		{listed, "https://app.example.com:8443", 403}, {listed, "null", 403}, {listed, "http://" + listed, 403},
		{same, "http://" + same, 101}, {same, "https://" + same, 403}, {same + "/mqtt", "", 404},
		{same + "/leafnode", "", 404},
	} {
		conn, resp, err := websocket.Dial(t.Context(), "ws://"+c.address, //nolint:bodyclose // Dial does
			&websocket.DialOptions{HTTPHeader: http.Header{"Origin": {c.origin}}})
		if resp == nil || resp.StatusCode != c.want {
			t.Fatalf("%+v: %v", c, err)
		}
		if err != nil {
			continue
		}
		if (resp.Header.Get("X-Site") == "east") != (c.address == listed) {
			t.Errorf("%+v: headers %v", c, resp.Header)
		}
		// Frames of both kinds, which end anywhere.
		_ = conn.Write(t.Context(), websocket.MessageText, []byte(quietLogin+"PI"))
		_ = conn.Write(t.Context(), websocket.MessageBinary, []byte("NG\r\nHELLO\r\n"))
		var all, frame []byte
		for ; err == nil; _, frame, err = conn.Read(t.Context()) {
			all = append(all, frame...)
		}
		if !bytes.Contains(all, []byte("PONG\r\n")) ||
			!bytes.HasSuffix(all, []byte("-ERR 'Unknown Protocol Operation'\r\n")) {
			t.Errorf("%+v: got %q, then %v", c, all, err)
		}
	}
}
