// Package wire speaks the NATS protocol to one node. nats.go reports refusals asynchronously; here
// the order of a node's answers proves which message it refused. A connection takes a tenth of the
// memory of a nats.go client, and can misbehave.
package wire

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	readBuffer = 512 // bytes: scenarios open thousands of connections
	maxMessage = 8 << 20
)

// Errors of a login.
var (
	ErrRefused  = errors.New("the node refused the login") // it reported an authorization violation
	ErrReported = errors.New("the node reported an error")
)

// Conn is a connection to one node.
type Conn struct {
	net.Conn
	r     *bufio.Reader
	info  info
	write sync.Mutex
}

// info is the part of a node's INFO that a login needs.
type info struct {
	Nonce       string `json:"nonce"`
	TLSRequired bool   `json:"tls_required"`
}

// Kind is a kind of [Message].
type Kind string

// Kinds of messages.
const (
	Delivered Kind = "MSG"
	Error     Kind = "ERR" // its text is Data
	Pong      Kind = "PONG"
)

// Message is what a node sent.
type Message struct {
	Kind           Kind
	Subject, Reply string
	Header         string
	Data           []byte
}

// Dial connects to a node and reads its INFO. Nothing is encrypted yet. receiveBuffer is the size
// of the kernel's buffer, for a subscriber that does not read; 0 means the default.
func Dial(ctx context.Context, n cluster.Node, receiveBuffer int) (*Conn, error) {
	u, err := url.Parse(n.Endpoints().Client)
	if err != nil {
		return nil, err
	}
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		if receiveBuffer == 0 {
			return nil
		}
		var err error
		return errors.Join(c.Control(func(fd uintptr) { err = setReceiveBuffer(int(fd), receiveBuffer) }), err)
	}}
	conn, err := d.DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, err
	}
	return greeted(ctx, n, conn)
}

// greeted reads the node's INFO.
func greeted(ctx context.Context, n cluster.Node, conn net.Conn) (*Conn, error) {
	c := &Conn{Conn: conn, r: bufio.NewReaderSize(conn, readBuffer)}
	if until, ok := ctx.Deadline(); ok {
		_ = conn.SetDeadline(until) // fails only on a closed connection, which the next read reports
	}
	line, err := c.line()
	if err == nil {
		err = json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &c.info)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read the INFO of %s: %w", n.ID(), err), conn.Close())
	}
	return c, nil
}

// DialRoutes connects to the port for other nodes, and says nothing.
func DialRoutes(ctx context.Context, n cluster.Node) (*Conn, error) {
	if n.Endpoints().Routes == "" {
		return nil, observe.ErrNoRoutePort
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", n.Endpoints().Routes)
	if err != nil {
		return nil, err
	}
	return &Conn{Conn: conn, r: bufio.NewReaderSize(conn, readBuffer)}, nil
}

// Connect dials, encrypts the connection and logs in with a key. It takes the node's websocket port
// if there is one, and then leaves the buffer alone.
func Connect(ctx context.Context, e *workload.Env, n cluster.Node, key client.Signer, name string,
	receiveBuffer int) (*Conn, error) {
	c, err := open(ctx, e, n, receiveBuffer)
	if err != nil {
		return nil, err
	}
	login, err := c.Sign(key)
	if err == nil {
		login.Name = name
		err = c.Login(login)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, c.SetDeadline(time.Time{})
}

// Encrypt does the TLS handshake if the cluster uses TLS. It fails if the node does not agree.
func (c *Conn) Encrypt(ctx context.Context, e *workload.Env) error {
	roots := workload.Authorities(e.Cluster)
	if (roots != nil) != c.info.TLSRequired {
		return fmt.Errorf("the node requires TLS: %t, the cluster uses it: %t", c.info.TLSRequired, roots != nil)
	}
	if roots == nil {
		return nil
	}
	pool, err := roots()
	if err != nil {
		return err
	}
	host, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if err != nil {
		return err
	}
	t := tls.Client(c.Conn, &tls.Config{MinVersion: tls.VersionTLS13, ServerName: host, RootCAs: pool})
	if err := t.HandshakeContext(ctx); err != nil {
		return err
	}
	c.Conn, c.r = t, bufio.NewReaderSize(t, readBuffer)
	return nil
}

// Credentials are what a client sends to log in. The zero value has none.
type Credentials struct {
	NKey      string `json:"nkey,omitempty"`
	Signature string `json:"sig,omitempty"`
	Token     string `json:"auth_token,omitempty"`
	Name      string `json:"name,omitempty"`
}

// Sign returns credentials that sign the node's nonce.
func (c *Conn) Sign(key client.Signer) (Credentials, error) {
	public, err := key.PublicKey()
	if err != nil {
		return Credentials{}, fmt.Errorf("read the public key: %w", err)
	}
	sig, err := key.Sign([]byte(c.info.Nonce))
	if err != nil {
		return Credentials{}, fmt.Errorf("sign the nonce: %w", err)
	}
	return Credentials{NKey: public, Signature: base64.RawURLEncoding.EncodeToString(sig)}, nil
}

// Login sends the credentials and waits for the answer. It returns ErrRefused if the node refuses
// them.
func (c *Conn) Login(login Credentials) error {
	b, err := json.Marshal(struct {
		Credentials
		Lang         string `json:"lang"`
		Version      string `json:"version"`
		Protocol     int    `json:"protocol"`
		Headers      bool   `json:"headers"`
		NoResponders bool   `json:"no_responders"`
		Verbose      bool   `json:"verbose"`
		Pedantic     bool   `json:"pedantic"`
	}{Credentials: login, Lang: "go", Version: "1", Protocol: 1, Headers: true, NoResponders: true})
	if err != nil {
		return err
	}
	if err := c.Send("CONNECT " + string(b) + "\r\nPING\r\n"); err != nil {
		return err
	}
	m, err := c.Next()
	switch {
	case err != nil:
		return err
	case m.Kind == Error && strings.Contains(string(m.Data), "Authorization Violation"):
		return ErrRefused
	case m.Kind == Error:
		return fmt.Errorf("%w: %s", ErrReported, m.Data)
	}
	return nil
}

// Send writes to the node.
func (c *Conn) Send(s string) error {
	c.write.Lock()
	defer c.write.Unlock()
	_, err := io.WriteString(c, s)
	return err
}

// line reads a line of any length.
func (c *Conn) line() (string, error) {
	s, err := c.r.ReadString('\n')
	return strings.TrimRight(s, "\r\n"), err
}

// Next returns the next message, error or PONG. It answers PINGs and skips the rest.
func (c *Conn) Next() (Message, error) {
	for {
		line, err := c.line()
		if err != nil {
			return Message{}, err
		}
		verb, rest, _ := strings.Cut(line, " ")
		switch verb {
		case "PING":
			if err := c.Send("PONG\r\n"); err != nil {
				return Message{}, err
			}
		case "INFO", "+OK":
		case "PONG":
			return Message{Kind: Pong}, nil
		case "-ERR":
			return Message{Kind: Error, Data: []byte(strings.Trim(rest, "'"))}, nil
		case "MSG", "HMSG":
			return c.message(verb == "HMSG", strings.Fields(rest))
		default:
			return Message{}, fmt.Errorf("the node sent %q, which is not in the protocol", verb)
		}
	}
}

// message reads what follows "MSG subject sid [reply] size" or "HMSG subject sid [reply]
// header-size size".
func (c *Conn) message(headers bool, f []string) (Message, error) {
	sizes := 1
	if headers {
		sizes = 2
	}
	if len(f) != 2+sizes && len(f) != 3+sizes {
		return Message{}, fmt.Errorf("a message has %d fields", len(f))
	}
	m := Message{Kind: Delivered, Subject: f[0]}
	if len(f) == 3+sizes {
		m.Reply = f[2]
	}
	size, err := strconv.Atoi(f[len(f)-1])
	if err != nil || size < 0 || size > maxMessage {
		return Message{}, fmt.Errorf("a message has the size %q", f[len(f)-1])
	}
	body := make([]byte, size+2)
	if _, err := io.ReadFull(c.r, body); err != nil {
		return Message{}, err
	}
	m.Data = bytes.TrimSuffix(body, []byte("\r\n"))
	if headers {
		n, err := strconv.Atoi(f[len(f)-2])
		if err != nil || n < 0 || n > size {
			return Message{}, fmt.Errorf("a header has the size %q", f[len(f)-2])
		}
		m.Header, m.Data = string(m.Data[:n]), m.Data[n:]
	}
	return m, nil
}

// Pub encodes one message; header is "Name: value" or "".
func Pub(subject, reply, header string, body []byte) string {
	to := subject
	if reply != "" {
		to += " " + reply
	}
	if header == "" {
		return fmt.Sprintf("PUB %s %d\r\n%s\r\n", to, len(body), body)
	}
	header = "NATS/1.0\r\n" + header + "\r\n\r\n"
	return fmt.Sprintf("HPUB %s %d %d\r\n%s%s\r\n", to, len(header), len(header)+len(body), header, body)
}
