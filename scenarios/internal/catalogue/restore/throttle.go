package restore

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync/atomic"
	"time"
)

// A direction says which way data flows between a command and the nodes.
type direction int

const (
	download direction = iota // from the nodes, as in a backup
	upload                    // to the nodes, as in a restore
)

// throttledRate is the throughput of a slowed connection, in bytes per second. The throttle does not stop the data
// altogether, because nats-server aborts a snapshot or a restore that makes no progress for five seconds. At this rate
// a chunk of 128 KiB takes half a second.
const throttledRate = 256 << 10

// A throttle is a TCP proxy between a command and the nodes. It counts the bytes that flow in one direction, and slows
// that direction down from a given count on, until it is released. TLS passes through unchanged.
type throttle struct {
	direction direction
	slowAfter int64 // bytes, summed over all connections

	forwarded atomic.Int64
	released  atomic.Bool
}

// slowed reports whether enough bytes have been forwarded for the throttle to take effect.
func (t *throttle) slowed() bool { return t.forwarded.Load() >= t.slowAfter }

// proxy forwards connections to a node until ctx ends, and returns the URL to use instead of nodeURL.
func (t *throttle) proxy(ctx context.Context, nodeURL string) (string, error) {
	u, err := url.Parse(nodeURL)
	if err != nil {
		return "", fmt.Errorf("parse a node's URL: %w", err)
	}
	// The nodes' certificates are valid for this address on every backend.
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("start a proxy for %s: %w", nodeURL, err)
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() }) // ends the loop below
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go t.serve(ctx, client, u.Host)
		}
	}()
	return u.Scheme + "://" + listener.Addr().String(), nil
}

// serve forwards one connection. When either side ends, it closes the other, so that the command notices a node's
// death as it would without a proxy.
func (t *throttle) serve(ctx context.Context, client net.Conn, address string) {
	defer client.Close() //nolint:errcheck // nothing is buffered
	node, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return // the command tries another node
	}
	defer node.Close() //nolint:errcheck // nothing is buffered
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	forward := func(d direction, to io.Writer, from io.Reader) {
		defer cancel()
		if d == t.direction {
			to = throttledWriter{throttle: t, to: to}
		}
		_, _ = io.Copy(to, from) // an error ends the connection, like EOF
	}
	go forward(download, client, node)
	go forward(upload, node, client)
	<-ctx.Done()
}

// A throttledWriter counts what is written through it, and delays each write while its throttle is in effect.
type throttledWriter struct {
	throttle *throttle
	to       io.Writer
}

// Write implements io.Writer.
func (w throttledWriter) Write(p []byte) (int, error) {
	if w.throttle.slowed() && !w.throttle.released.Load() {
		time.Sleep(time.Duration(len(p)) * time.Second / throttledRate) //nolint:forbidigo // the delay sets the rate
	}
	w.throttle.forwarded.Add(int64(len(p)))
	return w.to.Write(p)
}
