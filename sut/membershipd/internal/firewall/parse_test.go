package firewall_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
)

// pieces is a connection that delivers text in pieces of random lengths, or in large ones for seed
// 0.
type pieces struct {
	net.Conn
	text    string
	rng     *rand.Rand
	written strings.Builder
}

func newPieces(text string, seed uint64) *pieces {
	p := &pieces{text: text}
	if seed != 0 {
		p.rng = rand.New(rand.NewPCG(seed, 1))
	}
	return p
}

func (p *pieces) Read(b []byte) (int, error) {
	if p.text == "" {
		return 0, io.EOF
	}
	n := len(b)
	if p.rng != nil {
		n = min(n, 1+p.rng.IntN(40))
	}
	n = copy(b[:n], p.text)
	p.text = p.text[n:]
	return n, nil
}

func (p *pieces) Write(b []byte) (int, error) { return p.written.Write(b) }

// nowhere is a connection that forgets what is written.
type nowhere struct{ net.Conn }

func (nowhere) Write(b []byte) (int, error) { return len(b), nil }

// filter returns what nats-server gets of what alice sends.
func filter(text string, seed uint64) (string, error) { return filterWith(aliceRules, text, seed) }

func filterWith(rules firewall.Rules, text string, seed uint64) (string, error) {
	conn := firewall.Wrap(newPieces(text, seed), nil)
	conn.Permit(rules)
	var got strings.Builder
	b := make([]byte, 512+seed%1000)
	for {
		n, err := conn.Read(b)
		got.Write(b[:n])
		if errors.Is(err, io.EOF) {
			return got.String(), nil
		} else if err != nil {
			return got.String(), err
		}
	}
}

// published is a message, as nats-server understands it.
type published struct{ subject, reply string }

// understand reads a client's text as the parser of nats-server does (parser.go), byte by byte. It
// stops where that one closes the connection.
func understand(text string) (all []published) {
	word := func(w string) bool {
		if len(text) < len(w) || !strings.EqualFold(text[:len(w)], w) {
			return false
		}
		text = text[len(w):]
		return true
	}
	argument := func() (string, bool) {
		if text == "" || text[0] != ' ' && text[0] != '\t' {
			return "", false
		}
		text = strings.TrimLeft(text, " \t")
		arg, rest, ok := strings.Cut(text, "\n")
		if strings.Contains(arg, "\r") {
			arg = arg[:len(arg)-1] // whatever the last byte is
		}
		text = rest
		return arg, ok
	}
	for {
		sizes := 1
		switch {
		case word("PING"), word("PONG"), word("+OK"), word("-ERR"):
			var ok bool
			if _, text, ok = strings.Cut(text, "\n"); !ok {
				return all
			}
			continue
		case word("CONNECT"), word("INFO"):
			text = " " + text // they need no blank
			fallthrough
		case word("SUB"), word("UNSUB"):
			if _, ok := argument(); !ok {
				return all
			}
			continue
		case word("PUB"):
		case word("HPUB"):
			sizes = 2
		default:
			return all
		}
		arg, ok := argument()
		f := strings.FieldsFunc(arg, func(r rune) bool { return r == ' ' || r == '\t' })
		if !ok || len(f) != 1+sizes && len(f) != 2+sizes {
			return all
		}
		size, err := strconv.ParseUint(f[len(f)-1], 10, 31)
		if err != nil || int(size)+2 > len(text) || text[size:size+2] != "\r\n" {
			return all
		}
		m := published{subject: f[0]}
		if len(f) == 2+sizes {
			m.reply = f[1]
		}
		all, text = append(all, m), text[size+2:]
	}
}

func checkFilter(t *testing.T, text string, seed uint64) {
	t.Helper()
	got, err := filter(text, seed)
	whole, wholeErr := filter(text, 0)
	if !strings.HasPrefix(whole, got) && !strings.HasPrefix(got, whole) || (err == nil) != (wholeErr == nil) {
		t.Errorf("%q\nin pieces: %q, %v\nat once:   %q, %v", text, got, err, whole, wholeErr)
	}
	for _, m := range understand(got) {
		if m.reply != "" && !below(m.reply, "_INBOX_alice.", "room.", "svc.", "_R_.") {
			t.Errorf("%q\nbecomes %q:\n%s is published with the reply %s", text, got, m.subject, m.reply)
		}
	}
	if !strings.Contains(got, "_R_.") && !strings.Contains(text, "_INBOX.") && !strings.HasPrefix(text, got) {
		t.Errorf("%q\nbecomes %q", text, got)
	}
}

func FuzzParser(f *testing.F) {
	for i := range uint64(200) {
		f.Add([]byte(nearlyNATS(i)), i)
	}
	f.Add([]byte("HPUB room.x 24 24\r\nNATS/1.0\r\nNats-Rollup: all\r\n\r\n\r\nPING\r\n"), uint64(1))
	f.Add(bytes.Repeat([]byte("PUB room.1 10\r\n0123456789\r\n"), 100), uint64(7))
	f.Fuzz(func(t *testing.T, text []byte, seed uint64) { checkFilter(t, string(text), seed) })
}

// TestParserAtRandom is the fuzz test for a moment, with text that is closer to the protocol.
func TestParserAtRandom(t *testing.T) {
	for range 20_000 {
		seed := rand.Uint64()
		checkFilter(t, nearlyNATS(seed), seed)
		if t.Failed() {
			return
		}
	}
}

func TestLongLines(t *testing.T) {
	long := strings.Repeat("x", 4000)
	for _, text := range []string{"PUB room." + long + " 3\r\nabc\r\n", "PUB room." + long + " " + inbox +
		" 3\r\nabc\r\nPING\r\n"} {
		if got, err := filter(text, 3); err != nil || got != text {
			t.Errorf("%d bytes: %d come through, %v", len(text), len(got), err)
		}
	}
	if _, err := filter("PUB room."+long+long, 3); !errors.Is(err, firewall.ErrProtocol) {
		t.Error("an endless line:", err)
	}
}

// TestOneLogin holds that a connection begins with CONNECT, and that it cannot change its user.
func TestOneLogin(t *testing.T) {
	const login = "CONNECT {}\r\n"
	for _, first := range []string{"PUB room.x 0\r\n\r\n", "SUB room.> 1\r\n", "PING\r\n"} {
		conn := firewall.Wrap(newPieces(first+login, 0), nil)
		if got, err := io.ReadAll(conn); len(got) > 0 || !errors.Is(err, firewall.ErrProtocol) {
			t.Errorf("before the login, %q passes: %v", got, err)
		}
	}
	if got, err := filter("PING\r\n"+login, 0); got != "PING\r\n" || !errors.Is(err, firewall.ErrProtocol) {
		t.Errorf("after the login, %q passes: %v", got, err)
	}
}

// TestMalformedHeaders holds that no header can be hidden from nats-server or from a client.
func TestMalformedHeaders(t *testing.T) {
	for headers, allowed := range map[string]bool{
		"": true, "NATS/1.0\r\n\r\n": true, "NATS/1.0\r\nA: b\r\n\r\n": true, "abc": false, "A: b\r\n\r\n": false,
		"NATS/1.0\r\n\r\n\r\n": false, "NATS/1.0\r\nA: b\r\n": false, "NATS/1.0\r\nA: b\n\r\n\r\n": false,
		"NATS/1.0 503\r\nA:\r\n\r\n": true, "NATS/1.0\r\nA\r\nB: c\r\n\r\n": false, "NATS/1.0\r\nA: b\r\r\n\r\n": false,
		"NATS/1.0\n\r\nA: b\r\n\r\n": false, "\r\n": false,
	} {
		text := fmt.Sprintf("HPUB %s %d %d\r\n%s\r\n", inbox, len(headers), len(headers), headers)
		if got, err := filter(text, 0); err != nil || (got == text) != allowed ||
			strings.Contains(got, "_R_.malformed-headers") == allowed {
			t.Errorf("%q becomes %q, %v", text, got, err)
		}
	}
}

func benchmarkRead(b *testing.B, command string) {
	text := strings.Repeat(command, 1000)
	buf := make([]byte, 32<<10)
	b.SetBytes(int64(len(command)))
	for n := 0; n < b.N; n += 1000 {
		conn := firewall.Wrap(newPieces(text, 0), nil)
		conn.Permit(aliceRules)
		for {
			if _, err := conn.Read(buf); err != nil {
				break
			}
		}
	}
}

func BenchmarkPublish(b *testing.B) { benchmarkRead(b, "PUB room.orders 16\r\n0123456789abcdef\r\n") }
func BenchmarkRequest(b *testing.B) {
	benchmarkRead(b, "PUB room.orders _INBOX_alice.Xs7dKq2mPz.a1B2c3D4 16\r\n0123456789abcdef\r\n")
}
func BenchmarkHeaders(b *testing.B) {
	benchmarkRead(b, "HPUB room.orders _INBOX_alice.Xs7dKq2mPz.a1B2c3D4 31 47\r\nNATS/1.0\r\nNats-Msg-Id: 1234\r\n\r\n"+
		"0123456789abcdef\r\n")
}
func BenchmarkAcknowledge(b *testing.B) {
	benchmarkRead(b, "PUB $JS.ACK.ORDERS.pull.1.17.17.1700000000000000000.0 4\r\n+ACK\r\n")
}
