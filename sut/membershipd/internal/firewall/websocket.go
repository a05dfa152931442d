package firewall

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/nats-io/nats-server/v2/server"
)

// The firewall must see a client's bytes before nats-server does, so it terminates websocket connections itself. To
// nats-server, a websocket client looks like any other client.
//
//	client ==TLS== HTTP upgrade, frames --> Conn.Read --> nats-server
//
// listener.wrap turns the byte stream into a Conn, which checks what the client sends, and listener.offer hands that
// Conn to the server's accept loop. A translator rewrites what the server sends; here it changes only INFO lines.

const (
	handshakeTimeout = 5 * time.Second
	maxUpgrade       = 64 << 10 // bytes of the request's headers
)

// socketKey is the context key for an HTTP request's network connection.
type socketKey struct{}

// serveWebsocket accepts websocket clients until the listener in is closed.
func (l *listener) serveWebsocket(in net.Listener) {
	if config := l.Websocket.TLSConfig; config != nil {
		in = tls.NewListener(in, config)
	}
	timeout := cmp.Or(l.Websocket.HandshakeTimeout, handshakeTimeout)
	web := &http.Server{
		Handler: http.HandlerFunc(l.upgrade), ReadTimeout: timeout, WriteTimeout: timeout, MaxHeaderBytes: maxUpgrade,
		ErrorLog:    slog.NewLogLogger(l.Log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, socketKey{}, c) },
	}
	web.SetKeepAlivesEnabled(false)
	l.Log.Info("listen for websocket clients", "address", in.Addr().String(), "tls", l.Websocket.TLSConfig != nil)
	if err := web.Serve(in); !errors.Is(err, net.ErrClosed) {
		l.Fail(err)
	}
	_ = web.Close() // aborts pending handshakes; nats-server closes the upgraded connections
}

// upgrade performs the websocket handshake, and hands the connection to nats-server.
func (l *listener) upgrade(w http.ResponseWriter, r *http.Request) {
	if kind := path.Base(r.URL.Path); kind == "mqtt" || kind == "leafnode" {
		http.Error(w, "this port is for NATS clients only", http.StatusNotFound)
		return
	}
	if !l.allowsOrigin(r) {
		l.Log.Warn("refuse a websocket because of its origin", "address", r.RemoteAddr,
			"origin", fmt.Sprintf("%.*s", maxReason, r.Header.Get("Origin")))
		http.Error(w, "origin not allowed", http.StatusForbidden)
		return
	}
	for name, value := range l.Websocket.Headers {
		w.Header().Set(name, value)
	}
	options := &websocket.AcceptOptions{InsecureSkipVerify: true} // allowsOrigin has checked the origin
	if l.Websocket.Compression {
		options.CompressionMode = websocket.CompressionNoContextTakeover
	}
	frames, err := websocket.Accept(w, r, options)
	if err != nil {
		return // Accept has sent an error response
	}
	frames.SetReadLimit(-1) // the firewall limits control lines and payloads instead of frames
	socket := r.Context().Value(socketKey{}).(net.Conn)
	if secured, ok := socket.(*tls.Conn); ok {
		socket = secured.NetConn()
	}
	c := l.wrap(&websocketConn{Conn: socket, frames: frames, out: translator{info: l.websocketInfo}}, nil /* TLS config */)
	c.socket = socket
	l.offer(c, nil /* error */)
}

// allowsOrigin applies the same_origin and allowed_origins settings as nats-server does. A request without an Origin
// header does not come from a browser, and is allowed.
func (l *listener) allowsOrigin(r *http.Request) bool {
	origin, selfOrigin := r.Header.Get("Origin"), "http://"+r.Host
	if r.TLS != nil {
		selfOrigin = "https://" + r.Host
	}
	matches := func(other string) bool { return canonicalOrigin(origin) == canonicalOrigin(other) }
	if origin == "" {
		return true
	}
	if l.Websocket.SameOrigin && !matches(selfOrigin) {
		return false
	}
	allowed := l.Websocket.AllowedOrigins
	return len(allowed) == 0 || slices.ContainsFunc(allowed, matches)
}

// canonicalOrigin converts an origin to lower case and makes its default port explicit.
func canonicalOrigin(origin string) string {
	u, err := url.ParseRequestURI(strings.ToLower(origin))
	if err != nil {
		return origin
	}
	port := "80"
	if u.Scheme == "https" {
		port = "443"
	}
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
}

// websocketInfo replaces the addresses in an INFO line with the websocket addresses, because clients use them to
// reconnect.
func (l *listener) websocketInfo(line []byte) []byte {
	var info server.Info
	if json.Unmarshal(line[len("INFO "):], &info) != nil {
		return line
	}
	info.Host, info.Port, info.ClientConnectURLs = l.Websocket.Host, l.Websocket.Port, l.websockets()
	info.TLSRequired = l.Websocket.TLSConfig != nil
	text, err := json.Marshal(info)
	if err != nil {
		return line
	}
	return joinControlLine("INFO", text)
}

// websocketConn presents a websocket as a byte stream. Unlike websocket.NetConn, it accepts both text and binary
// frames, as nats-server does.
type websocketConn struct {
	net.Conn // the socket, for addresses and deadlines
	frames   *websocket.Conn
	message  io.Reader // the websocket message being read; nil between messages

	writing sync.Mutex
	out     translator
}

// Read implements net.Conn.
func (f *websocketConn) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil {
		if f.message == nil {
			_, f.message, err = f.frames.Reader(context.Background())
		} else if n, err = f.message.Read(p); err == io.EOF { //nolint:errorlint // a wrapped one ends the socket
			f.message, err = nil, nil
		}
	}
	if err != nil && websocket.CloseStatus(err) >= 0 { // the client sent a close frame
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (f *websocketConn) Write(p []byte) (int, error) {
	f.writing.Lock()
	defer f.writing.Unlock()
	err := f.frames.Write(context.Background(), websocket.MessageBinary, f.out.translate(p))
	if cause, ok := errors.AsType[net.Error](err); ok {
		return 0, cause // unwrapped, because nats-server detects a slow consumer by this type
	} else if err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close implements net.Conn. It waits a few seconds for the client to complete the closing handshake.
func (f *websocketConn) Close() error { return f.frames.Close(websocket.StatusNormalClosure, "") }
