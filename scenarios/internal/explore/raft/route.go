package raft

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// A conn is one direction of a route or a gateway.
type conn struct {
	opened        int // by the monitor's clock
	from, to      int
	unread        []byte
	sent, arrived int       // bytes
	underWay      []receipt // oldest first
}

func (c *conn) clone() *conn {
	if c == nil {
		return nil
	}
	d := *c
	d.unread, d.underWay = slices.Clone(c.unread), slices.Clone(c.underWay)
	return &d
}

// A stamp tells when a node has sent a message, and on which connection.
type stamp struct{ at, opened int }

// after reports whether a node has made a message after another one for certain. Its connections do
// not keep step with each other.
func (s stamp) after(o stamp) bool { return s.opened == o.opened || s.opened > o.at }

// A message is one of the NATS protocol. It keeps only subjects that matter here.
type message struct {
	subject, reply string
	data           []byte
}

// Sent takes what a machine has written to a TCP connection. The ends are like "n1:6222".
func (m *Monitor) Sent(from, to string, data []byte) {
	c := m.conn(from, to)
	if c == nil || m.blind != "" {
		return
	}
	c.sent += len(data)
	rest := append(c.unread, data...)
	for {
		msg, n := m.parse(rest)
		if n == 0 {
			break
		}
		if rest = rest[n:]; msg.subject == "" {
			continue
		}
		m.clock++
		if r := m.handle(c.from, c.to, msg, stamp{m.clock, c.opened}); r.kind != 0 {
			r.end = c.sent - len(rest)
			c.underWay = append(c.underWay, r)
		}
	}
	c.unread = append(c.unread[:0], rest...)
}

// Arrived tells that the next bytes of a connection have reached its other end.
func (m *Monitor) Arrived(from, to string, size int) {
	c := m.conns[[2]string{from, to}]
	if c == nil {
		return
	}
	for c.arrived += size; len(c.underWay) > 0 && c.underWay[0].end <= c.arrived; c.underWay = c.underWay[1:] {
		r := c.underWay[0]
		m.group(r.from, r.group).received(r)
	}
}

// conn returns nil for the connections of clients and leaf nodes.
func (m *Monitor) conn(from, to string) *conn {
	c, known := m.conns[[2]string{from, to}]
	if known {
		return c
	}
	a, fromServer := m.end(from)
	b, toServer := m.end(to)
	if a >= 0 && b >= 0 && (fromServer || toServer) {
		m.clock++
		c = &conn{opened: m.clock, from: a, to: b}
	}
	m.conns[[2]string{from, to}] = c
	return c
}

// end returns the node of an address, and whether it accepts routes or gateways there.
func (m *Monitor) end(address string) (n int, listens bool) {
	name, number, _ := strings.Cut(address, ":")
	port, _ := strconv.Atoi(number) // 0 is no such port
	return slices.IndexFunc(m.nodes, func(n node) bool { return n.name == name }),
		port == cluster.LinkRoute.Port() || port == cluster.LinkGateway.Port()
}

var (
	crlf = []byte("\r\n")
	// laxVersion is in the INFO of a release before 2.15.
	laxVersion = regexp.MustCompile(`"version":"2\.(\d|1[0-4])\.`)
)

// parse returns the first message of b and its length, which is 0 if it is not complete.
func (m *Monitor) parse(b []byte) (msg message, n int) {
	if len(b) > 0 && b[0] == '\n' { // the probe of a half-open fault
		return msg, 1
	}
	if len(b) > 0 && (b[0] < '+' || b[0] > 'Z') {
		m.blind = "routes or gateways are encrypted or compressed"
		return msg, 0
	}
	line, rest, complete := bytes.Cut(b, crlf)
	if !complete {
		return msg, 0
	}
	n = len(line) + len(crlf)
	op, args, _ := bytes.Cut(line, []byte(" "))
	if !bytes.HasSuffix(op, []byte("MSG")) {
		m.lax = m.lax || string(op) == "INFO" && laxVersion.Match(args)
		return msg, n
	}
	size, err := strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:]))
	if err != nil || size < 0 {
		m.blind = "a route or a gateway has an unknown protocol"
		return msg, 0
	}
	if len(rest) < size+len(crlf) {
		return msg, 0
	}
	msg.subject, args = nextSubject(args)
	msg.reply, _ = nextSubject(args)
	msg.data = rest[:size]
	return msg, n + size + len(crlf)
}

// nextSubject finds a subject of Raft or of a stream's catch-up. It skips the account, which only
// some routes name, and the prefix that gateways give to replies.
func nextSubject(args []byte) (subject string, rest []byte) {
	for _, prefix := range []string{"$NRG.", "$JSC."} {
		if i := bytes.Index(args, []byte(prefix)); i >= 0 {
			word, rest, _ := bytes.Cut(args[i:], []byte(" "))
			return string(word), rest
		}
	}
	return "", nil
}
