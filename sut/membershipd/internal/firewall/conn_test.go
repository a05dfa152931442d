package firewall_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestNothingIsChanged sends messages of all lengths without a pause, and compares each.
func TestNothingIsChanged(t *testing.T) {
	t.Parallel()
	srv := start(t, true, nil)
	admin := dial(t, srv, "admin")
	sub, err := admin.SubscribeSync("room.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(sub.SetPendingLimits(-1, -1), servertest.Flush(admin)); err != nil {
		t.Fatal(err)
	}
	nc := dial(t, srv, alice)
	text := strings.Repeat("PUB room.1 secret.room 0\r\n\r\n0123456789", 5000)
	size := func(i int) int { return (i * i * 31) % []int{40, 1200, 17000, 150000}[i%4] }
	const n = 4000
	for i := range n {
		m := &nats.Msg{Subject: fmt.Sprintf("room.%d", i), Data: []byte(text[i%7:][:size(i)])}
		if i%3 == 0 {
			m.Header = nats.Header{"Nats-Msg-Id": {fmt.Sprint(i)}, "Long": {text[:i%5000]}}
		}
		if i%5 == 0 {
			m.Reply = inbox
		}
		if i%11 == 0 {
			if err := nc.PublishRequest("room.refused", room, m.Data); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.PublishMsg(m); err != nil {
			t.Fatal(err)
		}
	}
	for i := range n {
		m, err := sub.NextMsg(servertest.WaitTimeout)
		if err != nil {
			t.Fatal(i, err)
		}
		if m.Subject != fmt.Sprintf("room.%d", i) || string(m.Data) != text[i%7:][:size(i)] ||
			(m.Reply != "") != (i%5 == 0) || (m.Header.Get("Nats-Msg-Id") != "") != (i%3 == 0) {
			t.Fatalf("message %d: %s, reply %q, %d bytes, headers %.100v", i, m.Subject, m.Reply, len(m.Data), m.Header)
		}
	}
}

// TestForgery sends to a real server what is nearly the protocol, with forbidden replies hidden in
// it.
func TestForgery(t *testing.T) {
	t.Parallel()
	srv := start(t, true, nil)
	admin := dial(t, srv, "admin")
	var seen, forged atomic.Int64
	if _, err := admin.Subscribe("room.>", func(m *nats.Msg) {
		seen.Add(1)
		if m.Reply != "" && !strings.HasPrefix(m.Reply, "_INBOX_alice.") && !strings.HasPrefix(m.Reply, "room.") {
			forged.Add(1)
			t.Logf("%s, reply %s", m.Subject, m.Reply)
		}
	}); err != nil {
		t.Fatal(err)
	}
	if err := servertest.Flush(admin); err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(2 * time.Second)
	for time.Now().Before(end) {
		conn := speak(t, srv, alice)
		text := nearlyNATS(rand.Uint64())
		cut := rand.IntN(len(text))
		for _, part := range []string{text[:cut], text[cut:]} {
			if _, err := io.WriteString(conn, part); err != nil {
				break // the server has closed the connection
			}
		}
		_ = conn.CloseWrite()
		_, _ = io.Copy(io.Discard, conn) // until the server has read everything
		_ = conn.Close()
	}
	if err := servertest.Flush(admin); err != nil {
		t.Fatal(err)
	}
	if seen.Load() == 0 || forged.Load() > 0 {
		t.Errorf("%d messages, %d with a forged reply", seen.Load(), forged.Load())
	}
}

const hidden = "PUB room.1 secret.room 0\r\n\r\n"

// nearlyNATS is text that a parser can easily misread.
func nearlyNATS(seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 0))
	one := func(of ...string) string { return of[rng.IntN(len(of))] }
	var b strings.Builder
	for range rng.IntN(4) {
		size := rng.IntN(70)
		fmt.Fprintf(&b, "PUB room.1 %s%d\r\n%s\r\n", one("", inbox+" ", "room.2 "), size, strings.Repeat(hidden, 3)[:size])
	}
	b.WriteString(one("PUB", "pub", "HPUB", "SUB", "UNSUB", "PING", "PONG", "CONNECT", "INFO", "+OK", "-ERR", "HMSG",
		"Pub", "MSG"))
	for range rng.IntN(5) {
		b.WriteString(one(" ", " ", " ", "\t", "  ", "\n", "\r", "\r\n", "") + one("room.1", "room.1", room, inbox, "ab", "0",
			"1", "12", "28", "30", "{}", "x"))
	}
	return b.String() + one("\r\n", "\r\n", "\r\n", "\n", "\r\r\n", " \r\n", "\r \n", "\r1\n") + strings.Repeat(hidden, 3)
}
