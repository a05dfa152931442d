package firewall_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const quietLogin = `CONNECT {"verbose":false,"headers":true}` + "\r\n"

// answers sends text, and returns the lines that follow, without the server's own INFO and PING.
func answers(t testing.TB, srv *server.Server, text string) []string {
	t.Helper()
	conn, err := net.Dial("tcp", srv.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // all is read
	_ = conn.SetDeadline(time.Now().Add(servertest.WaitTimeout))
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	_ = conn.(*net.TCPConn).CloseWrite()
	got, _ := io.ReadAll(conn) // nats-server itself may reset the connection
	return slices.DeleteFunc(strings.Split(string(got), "\r\n"), func(l string) bool {
		return l == "" || l == "PING" || strings.HasPrefix(l, "INFO ")
	})
}

func TestRefusalsSayWhy(t *testing.T) {
	t.Parallel()
	srv := startWith(t, firewall.Options{Limits: firewall.Limits{Token: 32 << 10}})
	token := func(n int) string {
		return `CONNECT {"verbose":false,"auth_token":"` + strings.Repeat("t", n) + "\"}\r\n"
	}
	long := strings.Repeat("x", 4094)
	for text, want := range map[string]string{
		"":                                         "-ERR 'Authorization Violation'",
		"CONNECT\n":                                "-ERR 'Parser Error",
		token(32 << 10):                            "PONG",
		token(37 << 10):                            "-ERR 'maximum control line exceeded: CONNECT may have a token of 32768",
		quietLogin + quietLogin:                    "-ERR 'Parser Error: a connection can send CONNECT only once'",
		quietLogin + "HELLO\r\n":                   "-ERR 'Unknown Protocol Operation'",
		quietLogin + "PUB a\rb 0\r\n":              "-ERR 'Parser Error: wrong number",
		quietLogin + "HPUB a 2 1\r\n":              "-ERR 'Parser Error: bad size",
		quietLogin + "SUB " + long + " 1\r\n":      "PONG",
		quietLogin + "SUB " + long + " 12\r\n":     "-ERR 'maximum control line exceeded: max_control_line is 4096'",
		quietLogin + "PUB " + long + " 0\r\n\r\n":  "PONG",
		quietLogin + "PUB x" + long + " 0\r\n\r\n": "-ERR 'maximum control line exceeded",
	} {
		if got := answers(t, srv, text+"PING\r\n"); len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("%.70q (%d bytes): got %q, want %s", text, len(text), got, want)
		}
	}
	config, _ := secured(t)
	if got := answers(t, start(t, true, config), quietLogin); !slices.Equal(got,
		[]string{"-ERR 'Secure Connection - TLS Required'"}) {
		t.Errorf("plain text at a port with TLS: %q", got)
	}
}

// TestRefusalFollowsMessages: the client is refused while more waits for it than the kernel holds.
func TestRefusalFollowsMessages(t *testing.T) {
	t.Parallel()
	const messages = 8
	payload := strings.Repeat("x", 1<<20)
	got := answers(t, start(t, true, nil), quietLogin+"SUB a 1\r\n"+
		strings.Repeat("PUB a 1048576\r\n"+payload+"\r\n", messages)+"HELLO\r\n"+payload[:20<<10])
	want := append(slices.Repeat([]string{"MSG a 1 1048576", payload}, messages), "-ERR 'Unknown Protocol Operation'")
	if !slices.Equal(got, want) {
		t.Errorf("got %.40q", got)
	}
}

// anyForm is a session in the forms that nats-server takes, with a mistake now and then.
func anyForm(seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 2))
	one := func(of ...string) string { return of[rng.IntN(len(of))] }
	line := func(verb string, args ...string) (l string) {
		for _, c := range verb {
			l += one(string(c), strings.ToLower(string(c)))
		}
		for _, a := range args {
			l += one(" ", "\t", "  ", " \t") + a
		}
		return l + one("", "", " ", "\t") + one("\r\n", "\n")
	}
	const login = `{"verbose":true,"headers":true}`
	subject := fmt.Sprint("s", seed)
	text := one(line("CONNECT", login), "connect"+login+"\n") + line("SUB", subject, "1")
	for range 8 {
		next := one(line("PUB", subject, one("", "r"), one("6", "006"))+"PING\r\n\r\n", line("PUB", subject, "0")+"\r\n",
			line("HPUB", subject, one("", "r"), "12", "13")+"NATS/1.0\r\n\r\nx\r\n", line("SUB", "t", one("", "q"), "2"),
			line("UNSUB", "1", one("", "2")), line(one("PING", "PONG", "+OK", "PINGS"), one("", "x\ry")), line("INFO", "{}"))
		if rng.IntN(12) == 0 {
			next = one(line(one("PUB", "HPUB", "SUB", "UNSUB", "MSG", "PUBX", "-ERR", "", " PING"), "a", one("", "-1", "b c d")),
				line("PUB", subject, "1")+"x\n")
		}
		text += next
	}
	return text + "PING\r\n"
}

// FuzzSameAsServer holds that a client gets the same with and without the firewall, and an -ERR if
// either of them ends its connection.
func FuzzSameAsServer(f *testing.F) {
	plain, guarded := start(f, false, nil), start(f, true, nil)
	for seed := range uint64(200) {
		f.Add(seed)
	}
	isError := func(line string) bool { return strings.HasPrefix(line, "-ERR ") }
	f.Fuzz(func(t *testing.T, seed uint64) {
		text := anyForm(seed)
		want, got := answers(t, plain, text), answers(t, guarded, text)
		if len(got) < 2 || got[len(got)-1] != "PONG" && !isError(got[len(got)-1]) {
			t.Errorf("%q ends without a word: %q", text, got)
		}
		if want, got = slices.DeleteFunc(want, isError), slices.DeleteFunc(got, isError); !slices.Equal(got, want) {
			t.Errorf("%q\nfirewall:    %q\nnats-server: %q", text, got, want)
		}
	})
}
