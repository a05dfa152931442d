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

// The firewall must see a client's bytes before nats-server does, so it ends websockets itself. To
// nats-server such a client is like any other.
//
//	client ==TLS== HTTP upgrade, frames --> Conn.Read --> nats-server

const (
	handshakeTimeout = 5 * time.Second
	maxUpgrade       = 64 << 10 // bytes of the request's headers
)

// socketKey finds the network connection in the context of a request.
type socketKey struct{}

// serveWebsocket accepts clients until in is closed.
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
	_ = web.Close() // ends handshakes; nats-server ends its clients
}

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
	options := &websocket.AcceptOptions{InsecureSkipVerify: true} // of the origin
	if l.Websocket.Compression {
		options.CompressionMode = websocket.CompressionNoContextTakeover
	}
	frames, err := websocket.Accept(w, r, options)
	if err != nil {
		return // Accept has answered
	}
	frames.SetReadLimit(-1) // frames are read as a stream, whose lines and messages have limits
	socket := r.Context().Value(socketKey{}).(net.Conn)
	if secured, ok := socket.(*tls.Conn); ok {
		socket = secured.NetConn()
	}
	c := l.wrap(&framed{Conn: socket, frames: frames, out: translator{info: l.websocketInfo}}, nil)
	c.socket = socket
	l.offer(c, nil)
}

// allowsOrigin decides as nats-server does. Only browsers send an origin.
func (l *listener) allowsOrigin(r *http.Request) bool {
	origin, own := r.Header.Get("Origin"), "http://"+r.Host
	if r.TLS != nil {
		own = "https://" + r.Host
	}
	is := func(other string) bool { return canonicalOrigin(origin) == canonicalOrigin(other) }
	if origin == "" {
		return true
	}
	if l.Websocket.SameOrigin && !is(own) {
		return false
	}
	allowed := l.Websocket.AllowedOrigins
	return len(allowed) == 0 || slices.ContainsFunc(allowed, is)
}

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

// websocketInfo puts the addresses of websockets into an INFO. Clients reconnect to them.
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
	return join("INFO", text)
}

// framed is the stream of bytes in a websocket. Unlike websocket.NetConn it takes both text and
// binary frames, as nats-server does.
type framed struct {
	net.Conn // the socket, for addresses and deadlines
	frames   *websocket.Conn
	message  io.Reader // nil between two

	writing sync.Mutex
	out     translator
}

// Read implements net.Conn.
func (f *framed) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil {
		if f.message == nil {
			_, f.message, err = f.frames.Reader(context.Background())
		} else if n, err = f.message.Read(p); err == io.EOF { //nolint:errorlint // a wrapped one ends the socket
			f.message, err = nil, nil
		}
	}
	if err != nil && websocket.CloseStatus(err) >= 0 {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (f *framed) Write(p []byte) (int, error) {
	f.writing.Lock()
	defer f.writing.Unlock()
	err := f.frames.Write(context.Background(), websocket.MessageBinary, f.out.translate(p))
	if cause, ok := errors.AsType[net.Error](err); ok {
		return 0, cause // nats-server knows a slow consumer by this type
	} else if err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close implements net.Conn. It waits some seconds for the client's answer.
func (f *framed) Close() error { return f.frames.Close(websocket.StatusNormalClosure, "") }
