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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	greetWait    = 30 * time.Second // clients give up sooner
	lingerFor    = 2 * time.Second  // for the answers to what a closed connection had sent
	tlsFirstWait = 500 * time.Millisecond
	stallAfter   = 2 * time.Second
	tlsHandshake = 0x16 // the first byte of one
)

var errHandshake = errors.New("TLS failed; does it trust the file in NATS_CA?")

// conn is one connection of an instance to a node.
type conn struct {
	*Instance
	node   Node
	number int
	socket net.Conn // to the application, below TLS
	user   *User    // of its certificate; nil for none

	cid     atomic.Uint64 // the server's number for it
	writing atomic.Int64  // since when a write to the application waits; 0 for none

	client   string // its name and language
	loggedIn bool
	subs     map[string]subscription // by sid
	resumes  *conn                   // the client's previous connection, while the client renews its subscriptions
	endedBy  string
	fault    string // that has cut it
	refusal  string // the last -ERR
}

type subscription struct{ subject, queue string }

// traffic begins a record of this connection.
func (c *conn) traffic(kind history.TrafficKind) history.Traffic {
	return history.Traffic{At: c.tap.opts.Recorder.Now(), Kind: kind, Instance: c.Name, Conn: c.number, Node: c.node.Name}
}

// record writes x if there is room. The lock is held.
func (c *conn) record(x history.Traffic) {
	if c.tap.reserve() {
		c.tap.opts.Recorder.Traffic(x)
	}
}

func (in *Instance) serve(ctx context.Context, app net.Conn, n Node) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = app.Close() })
	for _, now := range in.nodes() {
		if now.Name == n.Name {
			n = now // it may have another address
		}
	}
	in.tap.mu.Lock()
	in.dialled++
	c := &conn{Instance: in, node: n, number: in.dialled, socket: app, subs: map[string]subscription{}}
	attempt := c.traffic(history.AppDial)
	if in.conns = append(in.conns, c); len(in.refusals) > 0 {
		attempt.Fault = in.refusals[0]
	}
	in.tap.mu.Unlock()

	distrusts := false
	if attempt.Fault != "" {
		attempt.Text = "refused by " + attempt.Fault
	} else if err := c.relay(ctx); err != nil {
		attempt.Text, distrusts = err.Error(), errors.Is(err, errHandshake)
	}

	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	in.conns = slices.DeleteFunc(in.conns, func(other *conn) bool { return other == c })
	if !c.loggedIn {
		attempt.Text = cmp.Or(c.refusal, attempt.Text, "closed before the login")
		in.activity.Ended, in.activity.Distrusts = attempt.Text, distrusts
		c.record(attempt)
	}
}

// relay connects to the node, and passes frames both ways until one side has closed.
func (c *conn) relay(ctx context.Context) error {
	socket, err := (&net.Dialer{Timeout: greetWait}).DialContext(ctx, "tcp", c.node.Addr)
	if err != nil {
		return fmt.Errorf("%s cannot be reached", c.node.Name)
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	app, server, err := c.greet(ctx, socket)
	if err != nil {
		return err
	}
	c.tap.running.Go(func() { c.watchStalls(ctx) })
	forwarded := make(chan struct{})
	go func() {
		defer close(forwarded)
		c.pump(app, server, c.sent)
		c.end(history.ByApplication)
		// A close with unread answers would reset the connection, and lose the last publishes.
		if half, ok := socket.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
			_ = socket.Close()
		}
		_ = socket.SetReadDeadline(time.Now().Add(lingerFor))
	}()
	c.pump(server, watchedWriter{app, c}, c.received)
	first := c.end(history.ByServer)
	_, _ = c.socket.Close(), socket.Close()
	<-forwarded
	if first {
		c.askWhyClosed(ctx)
	}
	return nil
}

// greet passes the server's INFO on. If the application then begins TLS, so does the tap.
func (c *conn) greet(ctx context.Context, socket net.Conn) (app, server net.Conn, err error) {
	fromApp, fromServer := bufio.NewReader(c.socket), bufio.NewReader(socket)
	app, server = buffered{c.socket, fromApp}, buffered{socket, fromServer}
	var info frame
	_ = socket.SetReadDeadline(time.Now().Add(greetWait))
	if info.read(fromServer) != nil {
		return nil, nil, fmt.Errorf("%s does not answer", c.node.Name)
	}
	_ = socket.SetReadDeadline(time.Time{})
	c.advertise(&info)
	if !c.tap.opts.TLSFirst || !c.beginsTLS(fromApp, tlsFirstWait) {
		_, _ = app.Write(info.raw) // the read fails too
		if info.drop(); !c.beginsTLS(fromApp, greetWait) {
			return app, server, nil
		}
	}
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
	_, err = secure.Write(info.raw)
	return secure, tls.Client(server, toNode), err
}

func (c *conn) beginsTLS(fromApp *bufio.Reader, within time.Duration) bool {
	_ = c.socket.SetReadDeadline(time.Now().Add(within))
	first, _ := fromApp.Peek(1)
	_ = c.socket.SetReadDeadline(time.Time{})
	return len(first) > 0 && first[0] == tlsHandshake
}

// advertise puts the instance's ports into an INFO, so that no client finds a way around the tap.
func (c *conn) advertise(f *frame) {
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
		if string(info["ldm"]) == "true" {
			leaving = c.node.Name
		}
		addrs, _ := c.addrs(leaving) // without a port, the client learns of no node
		info["connect_urls"], _ = json.Marshal(addrs)
	}
	delete(info, "ws_connect_urls")
	text, _ := json.Marshal(info) // it was JSON
	f.raw = fmt.Appendf(f.raw[:0], "INFO %s\r\n", text)
}

// pump forwards frames until from ends. It goes on after a failed write: the answers that nobody
// receives still tell what the servers did.
func (c *conn) pump(from io.Reader, to io.Writer, look func(*frame)) {
	w := bufio.NewWriterSize(to, bufferSize)
	r := bufio.NewReaderSize(flushingReader{from, w}, bufferSize)
	for f := new(frame); f.read(r) == nil; {
		c.advertise(f)
		c.tap.mu.Lock()
		look(f)
		c.tap.mu.Unlock()
		_, _ = w.Write(f.raw)
	}
}

// end records who has closed the connection, and reports whether that side was the first.
func (c *conn) end(by string) bool {
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	if c.tap.ctx.Err() != nil {
		return false
	}
	return c.ended(by)
}

func (c *conn) ended(by string) bool {
	if c.endedBy != "" {
		return false
	}
	if c.endedBy = by; c.loggedIn {
		x := c.traffic(history.AppDisconnect)
		x.By, x.Fault = by, c.fault
		c.record(x)
		c.activity.Ended = cmp.Or(c.fault, "closed by the "+by)
	}
	return true
}

// cut closes the side of the application. What was forwarded still arrives. The lock is held.
func (c *conn) cut(fault string) {
	c.fault = cmp.Or(c.fault, fault)
	c.ended(history.ByHarness)
	_ = c.socket.Close()
}

// watchStalls notices an application that does not read. The end of its connection then waits behind
// the unread data.
func (c *conn) watchStalls(ctx context.Context) {
	for noted := false; await.Sleep(ctx, stallAfter); {
		if since := c.writing.Load(); since == 0 || c.tap.opts.Recorder.Now()-since < int64(stallAfter) {
			continue
		}
		if !noted {
			c.recordError(history.ByHarness, fmt.Sprintf("it has not read from its connection for %v", stallAfter))
		}
		if noted = true; c.askWhyClosed(ctx) {
			return
		}
	}
}

// askWhyClosed records, and reports, that the node has dropped a slow consumer. It sends no -ERR then.
func (c *conn) askWhyClosed(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lingerFor)
	defer cancel()
	var z struct{ Connections []struct{ Reason string } }
	url := fmt.Sprintf("%s/connz?state=closed&cid=%d", c.node.Monitor, c.cid.Load())
	if c.node.Monitor == "" || c.cid.Load() == 0 || observe.GetJSON(ctx, url, &z) != nil ||
		len(z.Connections) != 1 || !strings.HasPrefix(z.Connections[0].Reason, "Slow Consumer") {
		return false
	}
	if c.cid.Swap(0) != 0 {
		c.recordError(history.ByServer, z.Connections[0].Reason)
	}
	return true
}

func (c *conn) recordError(by, text string) {
	x := c.traffic(history.AppError)
	x.By, x.Text = by, text
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	c.record(x)
}

// buffered is a connection of which some bytes were read ahead.
type buffered struct {
	net.Conn
	r io.Reader
}

func (b buffered) Read(p []byte) (int, error) { return b.r.Read(p) }

// flushingReader flushes before it may block, so that frames leave in the batches in which they came.
type flushingReader struct {
	r io.Reader
	w *bufio.Writer
}

func (f flushingReader) Read(p []byte) (int, error) {
	_ = f.w.Flush() // see pump
	return f.r.Read(p)
}

// watchedWriter tells [conn.watchStalls] when it waits.
type watchedWriter struct {
	w io.Writer
	c *conn
}

func (w watchedWriter) Write(p []byte) (int, error) {
	w.c.writing.Store(w.c.tap.opts.Recorder.Now())
	defer w.c.writing.Store(0)
	return w.w.Write(p)
}
