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

// open returns a connection for [Connect] that has read the node's INFO and is ready for the CONNECT message. It uses a
// websocket if the node has a websocket port, and TCP otherwise. receiveBuffer, the size of the kernel's socket buffer,
// applies only to TCP.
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
	scheme := "ws://"
	transport := &http.Transport{DialContext: (&net.Dialer{}).DialContext}
	defer transport.CloseIdleConnections()
	if loadCAs := workload.Authorities(e.Cluster); loadCAs != nil { // the cluster uses TLS
		pool, err := loadCAs()
		if err != nil {
			return nil, err
		}
		scheme = "wss://"
		transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: pool}
	}
	options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}}
	frames, _, err := websocket.Dial(ctx, scheme+n.Endpoints().Websocket, options) //nolint:bodyclose // it has none
	if err != nil {
		return nil, err
	}
	// NetConn would close the connection when its context ends, but ctx is meant to limit only the dial.
	return greeted(ctx, n, piped(websocket.NetConn(context.WithoutCancel(ctx), frames, websocket.MessageBinary)))
}

// piped puts a net.Pipe in front of a websocket. A websocket is closed when a deadline expires, whereas the
// returned connection stays usable. A websocket error appears to the reader as io.EOF.
func piped(stream net.Conn) net.Conn {
	near, far := net.Pipe()
	go func() {
		_, _ = io.Copy(far, stream)
		_ = far.Close()
	}()
	go func() {
		_, _ = io.Copy(stream, far)
		_, _ = io.Copy(io.Discard, far) // after a write error, stay open so that the node's last messages can be read
		_ = stream.Close()
	}()
	return near
}
