package tap

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file proxies one connection: it relays the server's INFO, sets up TLS if the application
// starts it, and then pumps frames in both directions. Each frame passes through a handler (sent.go
// and received.go) that records it and may change or drop it.
//
// The proxy as a whole, the tap, sits between the user's application and the nodes. What it records in the run's
// history is all that the checkers see of the application's NATS traffic.

const (
	greetTimeout        = 30 * time.Second       // longer than clients' connect timeouts
	lingerTimeout       = 2 * time.Second        // wait for replies after the application has closed
	tlsFirstTimeout     = 500 * time.Millisecond // wait for a TLS-first client before sending INFO in plain text
	writeStallThreshold = 2 * time.Second        // a write to the application that blocks this long is recorded
	tlsHandshake        = 0x16                   // first byte of a TLS handshake record
)

var errHandshake = errors.New("TLS failed; does it trust the file in NATS_CA?")

// A conn is one connection from an instance to a node.
type conn struct {
	*Instance // the replica of the application that dialled

	node      Node
	number    int      // counts the instance's connections, from 1
	appSocket net.Conn // raw connection to the application, below TLS
	user      *User    // mapped from the client certificate; nil if there is none

	cid          atomic.Uint64 // the server's client ID; 0 if unknown, or once a slow consumer is recorded
	writingSince atomic.Int64  // start of the pending write to the application; 0 if none

	// Tap.mu guards the remaining fields.
	clientName    string // name and language from CONNECT
	loggedIn      bool
	subs          map[string]subscription // by sid
	previousConn  *conn                   // the client's previous connection, while the client renews its subscriptions
	closedBy      string                  // history.ByApplication, ByServer or ByHarness; "" while it is open
	cutByFault    string                  // the fault that cut it, if any
	lastServerErr string                  // the last -ERR

	held             map[string]bool // the ack subjects of the deliveries that await the application's answer
	heldRedeliveries int             // how many of those are redeliveries

	handlingSince map[streamOrConsumer]int64 // each consumer's first delivery since the application's last answer
}

type subscription struct{ subject, queue string }

// newTraffic returns a history entry for this connection, timestamped now.
func (c *conn) newTraffic(kind history.TrafficKind) history.Traffic {
	return history.Traffic{At: c.tap.opts.Recorder.Now(), Kind: kind, Instance: c.Name, Conn: c.number, Node: c.node.Name}
}

// record adds x to the history, unless the history has reached its limit of entries. Tap.mu must be held.
func (c *conn) record(x history.Traffic) {
	if c.tap.reserveEntry() {
		c.tap.opts.Recorder.Traffic(x)
	}
}

// serve handles one accepted connection. An attempt that never logs in is recorded as AppDial.
func (in *Instance) serve(ctx context.Context, app net.Conn, n Node) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = app.Close() })
	for _, current := range in.nodes() {
		if current.Name == n.Name {
			n = current // the node's address may have changed
		}
	}
	in.tap.mu.Lock()
	in.dialCount++
	c := &conn{Instance: in, node: n, number: in.dialCount, appSocket: app, subs: map[string]subscription{},
		held: map[string]bool{}, handlingSince: map[streamOrConsumer]int64{}}
	attempt := c.newTraffic(history.AppDial)
	in.conns = append(in.conns, c)
	if len(in.activeCuts) > 0 { // faults that close the instance's connections and refuse new ones
		attempt.Fault = in.activeCuts[0]
	}
	in.tap.mu.Unlock()

	handshakeFailed := false
	if attempt.Fault != "" {
		attempt.Text = "refused by " + attempt.Fault
	} else if err := c.relay(ctx); err != nil {
		attempt.Text, handshakeFailed = err.Error(), errors.Is(err, errHandshake)
	}

	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	in.conns = slices.DeleteFunc(in.conns, func(other *conn) bool { return other == c })
	if !c.loggedIn {
		attempt.Text = cmp.Or(c.lastServerErr, attempt.Text, "closed before the login")
		in.activity.LastCloseReason, in.activity.TLSFailed = attempt.Text, handshakeFailed
		c.record(attempt)
	}
}

// relay connects to the node, and forwards frames in both directions until one side closes.
func (c *conn) relay(ctx context.Context) error {
	nodeSocket, err := (&net.Dialer{Timeout: greetTimeout}).DialContext(ctx, "tcp", c.node.Addr)
	if err != nil {
		return fmt.Errorf("%s cannot be reached", c.node.Name)
	}
	context.AfterFunc(ctx, func() { _ = nodeSocket.Close() })
	app, server, err := c.handshake(ctx, nodeSocket)
	if err != nil {
		return err
	}
	c.tap.running.Go(func() { c.watchStalls(ctx) })
	forwarded := make(chan struct{})
	go func() {
		defer close(forwarded)
		c.pump(app, server, c.handleClientFrame)
		c.recordClose(history.ByApplication)
		c.nakAfterCrash(ctx, server)
		// Close only the write side. Closing a socket with unread data resets the connection, which
		// could lose the application's last publishes.
		if half, ok := nodeSocket.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
			_ = nodeSocket.Close()
		}
		_ = nodeSocket.SetReadDeadline(time.Now().Add(lingerTimeout))
	}()
	c.pump(server, watchedWriter{app, c}, c.handleServerFrame)
	serverClosedFirst := c.recordClose(history.ByServer)
	_, _ = c.appSocket.Close(), nodeSocket.Close()
	<-forwarded
	if serverClosedFirst {
		c.checkSlowConsumer(ctx)
	}
	return nil
}

// handshake forwards the server's INFO, and returns the two connections to pump between. If the
// application starts TLS, the tap terminates it and starts its own TLS session with the node.
func (c *conn) handshake(ctx context.Context, nodeSocket net.Conn) (app, server net.Conn, err error) {
	fromApp, fromServer := bufio.NewReader(c.appSocket), bufio.NewReader(nodeSocket)
	app, server = bufferedConn{c.appSocket, fromApp}, bufferedConn{nodeSocket, fromServer}
	var info frame
	_ = nodeSocket.SetReadDeadline(time.Now().Add(greetTimeout))
	if info.read(fromServer) != nil {
		return nil, nil, fmt.Errorf("%s does not answer", c.node.Name)
	}
	_ = nodeSocket.SetReadDeadline(time.Time{})
	c.rewriteInfo(&info)
	// Normally INFO goes out in plain text, and the client then starts TLS or not. With handshake_first the client may
	// start TLS at once, and INFO follows inside the TLS session.
	tlsBeforeInfo := c.tap.opts.TLSFirst && c.beginsTLS(fromApp, tlsFirstTimeout)
	if !tlsBeforeInfo {
		_, _ = app.Write(info.raw) // on failure, the next read fails too
		info.drop()                // do not send it again below
		if !c.beginsTLS(fromApp, greetTimeout) {
			return app, server, nil
		}
	}
	return c.startTLS(ctx, app, server, info.raw)
}

// startTLS completes the TLS handshake that the application has begun, sends it unsentInfo, which may be empty, and
// returns both connections wrapped in TLS.
func (c *conn) startTLS(ctx context.Context, app, server net.Conn, unsentInfo []byte) (_, _ net.Conn, err error) {
	if c.tap.opts.TLS == nil {
		return nil, nil, errors.New("it begins TLS, and the servers have none")
	}
	toNode := c.tap.opts.TLS.Clone()
	toNode.ServerName, _, _ = net.SplitHostPort(c.node.Addr)
	secure := tls.Server(app, c.serverTLS())
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, nil, fmt.Errorf("%w %w", errHandshake, err)
	}
	if shown := secure.ConnectionState().PeerCertificates; len(shown) > 0 {
		c.user = new(userOf(shown[0], c.tap.opts.Users))
	}
	_, err = secure.Write(unsentInfo)
	return secure, tls.Client(server, toNode), err
}

// beginsTLS reports whether the application's first byte arrives in time and starts a TLS
// handshake.
func (c *conn) beginsTLS(fromApp *bufio.Reader, within time.Duration) bool {
	_ = c.appSocket.SetReadDeadline(time.Now().Add(within))
	first, _ := fromApp.Peek(1)
	_ = c.appSocket.SetReadDeadline(time.Time{})
	return len(first) > 0 && first[0] == tlsHandshake
}

// rewriteInfo replaces the node addresses in an INFO with the instance's tap addresses, so that
// clients cannot discover a way around the tap. A node in lame duck mode is left out. Other frames
// are unchanged.
func (c *conn) rewriteInfo(f *frame) {
	var info map[string]json.RawMessage
	if f.op != "INFO" || json.Unmarshal([]byte(f.rest), &info) != nil {
		return
	}
	var cid uint64
	if json.Unmarshal(info["client_id"], &cid) == nil {
		c.cid.Store(cid)
	}
	if info["connect_urls"] != nil {
		leaving := ""
		if string(info["ldm"]) == "true" { // lame duck mode
			leaving = c.node.Name
		}
		addrs, _ := c.addrs(leaving) // on error, advertise no addresses
		info["connect_urls"], _ = json.Marshal(addrs)
	}
	delete(info, "ws_connect_urls")
	text, _ := json.Marshal(info) // decoded from JSON above
	f.raw = fmt.Appendf(f.raw[:0], "INFO %s\r\n", text)
}

// pump forwards frames until reading fails, and calls handle for each with Tap.mu held. It ignores
// write errors, because replies that never reach the application still show what the servers did.
func (c *conn) pump(from io.Reader, to io.Writer, handle func(*frame)) {
	w := bufio.NewWriterSize(to, bufferSize)
	r := bufio.NewReaderSize(flushingReader{from, w}, bufferSize)
	for f := new(frame); f.read(r) == nil; {
		c.rewriteInfo(f)
		c.tap.mu.Lock()
		handle(f)
		c.tap.mu.Unlock()
		_, _ = w.Write(f.raw)
	}
}

// recordClose records who closed the connection, and reports whether that side was the first. It records
// nothing once the tap is closed.
func (c *conn) recordClose(by string) bool {
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	if c.tap.ctx.Err() != nil {
		return false
	}
	return c.recordCloseLocked(by)
}

func (c *conn) recordCloseLocked(by string) bool {
	if c.closedBy != "" {
		return false
	}
	c.closedBy = by
	if c.loggedIn {
		x := c.newTraffic(history.AppDisconnect)
		x.By, x.Fault = by, c.cutByFault
		c.record(x)
		c.activity.LastCloseReason = cmp.Or(c.cutByFault, "closed by the "+by)
	}
	return true
}

// cut closes the application's side only, so frames already forwarded still reach the node. Tap.mu
// must be held.
func (c *conn) cut(fault string) {
	c.silence(fault)
	_ = c.appSocket.Close()
}

// silence records the connection as cut, and lets no further frame pass. Tap.mu must be held.
func (c *conn) silence(fault string) {
	c.cutByFault = cmp.Or(c.cutByFault, fault)
	c.recordCloseLocked(history.ByHarness)
}

// watchStalls records that the application has stopped reading. While a write to it is blocked, the
// pump cannot notice that the server closed the connection, so the node is asked instead.
func (c *conn) watchStalls(ctx context.Context) {
	for noted := false; await.Sleep(ctx, writeStallThreshold); {
		if since := c.writingSince.Load(); since == 0 || c.tap.opts.Recorder.Now()-since < int64(writeStallThreshold) {
			continue
		}
		if !noted {
			c.recordError(history.ByHarness, fmt.Sprintf("it has not read from its connection for %v", writeStallThreshold))
		}
		noted = true
		if c.checkSlowConsumer(ctx) {
			return
		}
	}
}

// checkSlowConsumer asks the node's /connz whether it closed this connection as a slow consumer,
// and records that once. The server sends no -ERR in that case.
func (c *conn) checkSlowConsumer(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lingerTimeout)
	defer cancel()
	var connz struct{ Connections []struct{ Reason string } }
	url := fmt.Sprintf("%s/connz?state=closed&cid=%d", c.node.Monitor, c.cid.Load())
	if c.node.Monitor == "" || c.cid.Load() == 0 || observe.GetJSON(ctx, url, &connz) != nil {
		return false
	}
	if len(connz.Connections) != 1 || !strings.HasPrefix(connz.Connections[0].Reason, "Slow Consumer") {
		return false
	}
	if c.cid.Swap(0) != 0 { // relay and watchStalls may both get here
		c.recordError(history.ByServer, connz.Connections[0].Reason)
	}
	return true
}

func (c *conn) recordError(by, text string) {
	x := c.newTraffic(history.AppError)
	x.By, x.Text = by, text
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	c.record(x)
}

// bufferedConn is a connection whose reads go through a buffer that may already hold data.
type bufferedConn struct {
	net.Conn
	r io.Reader
}

func (b bufferedConn) Read(p []byte) (int, error) { return b.r.Read(p) }

// flushingReader flushes w before each read, which may block. Frames are thus forwarded in the
// batches in which they arrived.
type flushingReader struct {
	r io.Reader
	w *bufio.Writer
}

func (f flushingReader) Read(p []byte) (int, error) {
	_ = f.w.Flush() // pump ignores write errors
	return f.r.Read(p)
}

// watchedWriter publishes the start time of a pending write for [conn.watchStalls].
type watchedWriter struct {
	w io.Writer
	c *conn
}

func (w watchedWriter) Write(p []byte) (int, error) {
	w.c.writingSince.Store(w.c.tap.opts.Recorder.Now())
	defer w.c.writingSince.Store(0)
	return w.w.Write(p)
}
