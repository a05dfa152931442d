package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/coder/websocket"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// open returns a connection that is ready for a login: a websocket, if the node has a port for them.
func open(ctx context.Context, e *workload.Env, n cluster.Node, receiveBuffer int) (*Conn, error) {
	if n.Endpoints().Websocket != "" {
		return dialWebsocket(ctx, e, n)
	}
	c, err := Dial(ctx, n, receiveBuffer)
	if err != nil {
		return nil, err
	}
	if err := c.Encrypt(ctx, e); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func dialWebsocket(ctx context.Context, e *workload.Env, n cluster.Node) (*Conn, error) {
	scheme, transport := "ws://", &http.Transport{DialContext: (&net.Dialer{}).DialContext}
	defer transport.CloseIdleConnections()
	if roots := workload.Authorities(e.Cluster); roots != nil {
		pool, err := roots()
		if err != nil {
			return nil, err
		}
		scheme, transport.TLSClientConfig = "wss://", &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: pool}
	}
	options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}}
	frames, _, err := websocket.Dial(ctx, scheme+n.Endpoints().Websocket, options) //nolint:bodyclose // it has none
	if err != nil {
		return nil, err
	}
	return greeted(ctx, n, piped(websocket.NetConn(context.WithoutCancel(ctx), frames, websocket.MessageBinary)))
}

// piped returns a connection that outlives a deadline, which a websocket does not. An error of the
// websocket shows as the end of what can be read.
func piped(stream net.Conn) net.Conn {
	near, far := net.Pipe()
	go func() {
		_, _ = io.Copy(far, stream)
		_ = far.Close()
	}()
	go func() {
		_, _ = io.Copy(stream, far)
		_, _ = io.Copy(io.Discard, far) // the node's last words are still to be read
		_ = stream.Close()
	}()
	return near
}
