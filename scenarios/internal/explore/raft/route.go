package raft

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// The Monitor checks Raft's safety rules from outside the servers, by watching a simulated network. This file extracts
// Raft messages from the raw bytes of route and gateway connections, and tracks which of them have arrived.
//
// The simulation calls Sent when a machine writes bytes, and OnBytesArrived when the network delivers them. Sent passes
// each Raft message to [Monitor.handle]. For a vote or an ack, that returns an inFlightReply, which waits in the
// connection until its last byte has arrived, because only then can it count towards a quorum.

// A conn is one direction of a route or a gateway.
type conn struct {
	opened        int             // logical time; see Monitor.clock
	from, to      int             // node indexes
	unread        []byte          // the beginning of an incomplete message
	sent, arrived int             // bytes
	inFlight      []inFlightReply // sent but not yet arrived, oldest first
}

func (c *conn) clone() *conn {
	if c == nil {
		return nil
	}
	d := *c
	d.unread, d.inFlight = slices.Clone(c.unread), slices.Clone(c.inFlight)
	return &d
}

// A sendStamp is the logical time at which a message was sent, and the time at which its connection was opened,
// which also identifies the connection.
type sendStamp struct{ at, opened int }

// createdAfter reports whether s, which was sent later than o, was also definitely created later. Messages can
// overtake each other on different connections, so that is certain only if both used the same connection, or if
// the connection of s was opened after o was sent.
func (s sendStamp) createdAfter(o sendStamp) bool { return s.opened == o.opened || s.opened > o.at }

// A message is a NATS protocol message. subject and reply are empty unless [nextSubject] recognises them.
type message struct {
	subject, reply string
	data           []byte
}

// Sent processes bytes that a machine has written to a TCP connection. from and to are addresses like
// "n1:6222".
func (m *Monitor) Sent(from, to string, data []byte) {
	c := m.conn(from, to)
	if c == nil || m.whyUndecodable != "" {
		return
	}
	c.sent += len(data)
	rest := append(c.unread, data...)
	for {
		msg, n := m.parse(rest)
		if n == 0 {
			break
		}
		rest = rest[n:]
		if msg.subject == "" {
			continue
		}
		m.clock++
		if r := m.handle(c.from, c.to, msg, sendStamp{at: m.clock, opened: c.opened}); r.kind != 0 { // a vote or an ack
			r.end = c.sent - len(rest)
			c.inFlight = append(c.inFlight, r)
		}
	}
	c.unread = append(c.unread[:0], rest...)
}

// OnBytesArrived records that the next size bytes of a connection have reached the receiver, and counts the votes and
// acks that they complete.
func (m *Monitor) OnBytesArrived(from, to string, size int) {
	c := m.conns[[2]string{from, to}]
	if c == nil {
		return
	}
	c.arrived += size
	for len(c.inFlight) > 0 && c.inFlight[0].end <= c.arrived {
		r := c.inFlight[0]
		c.inFlight = c.inFlight[1:]
		m.group(r.from, r.group).onReplyArrived(r)
	}
}

// conn returns the state of a route or gateway connection, or nil for a client or leaf node connection.
func (m *Monitor) conn(from, to string) *conn {
	c, known := m.conns[[2]string{from, to}]
	if known {
		return c
	}
	fromNode, fromListens := m.parseAddress(from)
	toNode, toListens := m.parseAddress(to)
	if fromNode >= 0 && toNode >= 0 && (fromListens || toListens) {
		m.clock++
		c = &conn{opened: m.clock, from: fromNode, to: toNode}
	}
	m.conns[[2]string{from, to}] = c
	return c
}

// parseAddress returns the node of an address, or -1, and whether the port is the route or gateway port.
func (m *Monitor) parseAddress(address string) (n int, listens bool) {
	name, number, _ := strings.Cut(address, ":")
	port, _ := strconv.Atoi(number) // 0 is no such port
	return slices.IndexFunc(m.nodes, func(n node) bool { return n.name == name }),
		port == cluster.LinkRoute.Port() || port == cluster.LinkGateway.Port()
}

var (
	crlf = []byte("\r\n")
	// before215Version matches the INFO of a release before 2.15. Such a release also changes a group's membership
	// outside the Raft log, so the monitor must relax its membership rules.
	before215Version = regexp.MustCompile(`"version":"2\.(\d|1[0-4])\.`)
)

// parse returns the first protocol message in b and its length. The length is 0 if the message is incomplete,
// or if the traffic cannot be decoded, which parse then records in the monitor.
func (m *Monitor) parse(b []byte) (msg message, n int) {
	if len(b) > 0 && b[0] == '\n' { // a stray byte, which the probe of the half-open fault writes
		return msg, 1
	}
	if len(b) > 0 && (b[0] < '+' || b[0] > 'Z') { // every operation starts with "+", "-" or a capital letter
		m.whyUndecodable = "routes or gateways are encrypted or compressed"
		return msg, 0
	}
	line, rest, complete := bytes.Cut(b, crlf)
	if !complete {
		return msg, 0
	}
	n = len(line) + len(crlf)
	op, args, _ := bytes.Cut(line, []byte(" "))
	if !bytes.HasSuffix(op, []byte("MSG")) {
		m.hasPre215Server = m.hasPre215Server || string(op) == "INFO" && before215Version.Match(args)
		return msg, n
	}
	// The last argument of RMSG, HMSG and the like is the size of the payload.
	size, err := strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:]))
	if err != nil || size < 0 {
		m.whyUndecodable = "a route or a gateway has an unknown protocol"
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
