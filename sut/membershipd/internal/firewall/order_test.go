package firewall_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
)

// election is a Router with the streams "a" and "b" on "room.a.>" and "room.b.>", and the connection of one client.
type election struct {
	net.Conn
	t        *testing.T
	firewall *firewall.Conn
	input    string
	leaderAt map[string]time.Time // by stream; zero for a stream that has a leader
	missing  string               // a stream that does not exist yet
	muted    bool
	answers  []string
}

func newElection(t *testing.T) *election {
	e := &election{t: t, leaderAt: map[string]time.Time{}}
	rules := aliceRules
	rules.Router = e
	e.firewall = firewall.Wrap(e, nil)
	e.firewall.Permit(rules)
	return e
}

func (e *election) Read(p []byte) (int, error) {
	if e.input == "" {
		return 0, io.EOF
	}
	n := copy(p, e.input)
	e.input = e.input[n:]
	return n, nil
}

func (e *election) StreamOf(subject string) (string, []string) {
	for _, name := range []string{"a", "b"} {
		if name != e.missing && strings.HasPrefix(subject, "room."+name+".") {
			return name, []string{"room." + name + ".>"}
		}
	}
	return "", nil
}

func (e *election) HasInterest(subject string) bool {
	name, _ := e.StreamOf(subject)
	return name != "" && !time.Now().Before(e.leaderAt[name])
}

func (e *election) MuteNoResponders(muted bool) { e.muted = muted }

func (e *election) NoResponders(reply string) error {
	e.answers = append(e.answers, "bounced "+strings.TrimLeft(reply[len(reply)-6:], "0"))
	return nil
}

func (e *election) Refuse(reply string, _ *server.ApiError) error {
	e.answers = append(e.answers, "refused "+strings.TrimLeft(reply[len(reply)-6:], "0"))
	return nil
}

func (e *election) elect(stream string, takes time.Duration) {
	e.leaderAt[stream] = time.Now().Add(takes)
}

// send checks what the server gets of the client's input, how long that takes, and how the firewall answers. Commands
// that the server gets with "no responders" muted are in brackets.
func (e *election) send(input, want string, wantDelay time.Duration, wantAnswers ...string) {
	e.t.Helper()
	e.input, e.answers = input, nil
	began, got, buf := time.Now(), "", make([]byte, 64<<10)
	for {
		n, err := e.firewall.Read(buf)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			e.t.Fatal(err)
		}
		part := strings.ReplaceAll(string(buf[:n]), "UNSUB unibus.listed\r\n", "")
		if e.muted && part != "" {
			part = "[" + part + "]"
		}
		got += part
	}
	if got = strings.ReplaceAll(got, "][", ""); got != want {
		e.t.Errorf("the server gets %.300q, want %.300q", got, want)
	}
	if delay := time.Since(began); delay < wantDelay || delay > wantDelay+wantDelay/10 {
		e.t.Errorf("the input waits for %v, want %v", delay, wantDelay)
	}
	if !slices.Equal(e.answers, wantAnswers) {
		e.t.Errorf("the answers are %.5q, want %.5q", e.answers, wantAnswers)
	}
}

func asyncPublish(subject string, id int, payload string) string {
	return fmt.Sprintf("PUB %s _INBOX_alice.Xs7dKq.%06d %d\r\n%s\r\n", subject, id, len(payload), payload)
}

func toA(id int) string { return asyncPublish("room.a.x", id, "text") }
func toB(id int) string { return asyncPublish("room.b.x", id, "text") }

func muted(commands string) string { return "[" + commands + "]" }

const syncPublish = "PUB room.a.x _INBOX_alice.Xs7dKq2mPzXs7dKq2mPz12.a1B2c3D4 0\r\n\r\n"

func inElection(t *testing.T, name string, test func(e *election)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(newElection(t)) }) })
}

func TestAsynchronousPublishesKeepTheirOrder(t *testing.T) {
	const short, long, holdLimit = 600 * time.Millisecond, time.Hour, time.Second
	inElection(t, "only asynchronous publishes are muted", func(e *election) {
		e.send(syncPublish+toA(1)+toA(2)+syncPublish, syncPublish+muted(toA(1)+toA(2))+syncPublish, 0)
	})
	inElection(t, "a short election delays them", func(e *election) {
		e.elect("a", short)
		e.send(syncPublish, syncPublish, 0)
		e.send(toA(1)+toA(2), muted(toA(1)+toA(2)), short)
	})
	inElection(t, "an overtaken retry fails", func(e *election) {
		e.elect("a", long)
		e.send(toA(1)+toA(2)+toA(3), "", holdLimit, "bounced 1", "bounced 2", "bounced 3")
		e.send(toA(3)+toA(1), "", 0, "bounced 3", "bounced 1")
		e.elect("a", 0)
		e.send(toB(4)+toA(1)+toA(3)+toA(2)+toA(5), muted(toB(4)+toA(1)+toA(3)+toA(5)), 0, "refused 2")
	})
	for name, later := range map[string]string{"a request": syncPublish, "a plain publish": "PUB room.a.y 0\r\n\r\n"} {
		inElection(t, name+" overtakes a retry", func(e *election) {
			e.send(later, later, 0)
			e.elect("a", long)
			e.send(toA(1), "", holdLimit, "bounced 1")
			e.elect("a", 0)
			e.input = later
			_, _ = io.Copy(io.Discard, e.firewall)
			e.send(toA(1), "", 0, "refused 1")
		})
	}
	inElection(t, "a connection waits once for a lasting outage", func(e *election) {
		e.elect("a", long)
		e.elect("b", long)
		e.send(toA(1)+toB(2), "", holdLimit, "bounced 1", "bounced 2")
		<-time.After(30 * time.Second)
		e.send(toA(3), "", 0, "bounced 3")
		e.elect("a", 0)
		e.send(toA(4), muted(toA(4)), 0)
		e.elect("a", short)
		e.send(toA(5), muted(toA(5)), short)
	})
	inElection(t, "a subject without a stream does not wait", func(e *election) {
		e.send(asyncPublish("room.c", 1, strings.Repeat("x", 100<<10))+toA(2), muted(toA(2)), 0, "bounced 1")
	})
	inElection(t, "only its own subjects overtake a stream that is created meanwhile", func(e *election) {
		e.missing = "a"
		e.send(toA(1)+toA(2)+toB(3), muted(toB(3)), 0, "bounced 1", "bounced 2")
		e.missing = ""
		e.send(toA(2)+toA(1), muted(toA(2)), 0, "refused 1")
	})
	inElection(t, "the server refuses a forbidden subject", func(e *election) {
		forbidden := asyncPublish("secret", 1, "")
		e.send(forbidden, muted(forbidden), 0)
	})
	inElection(t, "a reply outside the inbox gets no status", func(e *election) {
		const stored = "PUB room.c room.a.abcdef.abcdef 0\r\n\r\n"
		e.send(stored, stored, 0)
	})
	inElection(t, "the leader vanishes during a payload", func(e *election) {
		large := asyncPublish("room.a.x", 1, strings.Repeat("x", 100<<10))
		begin, end := large[:1000], large[1000:]
		e.send(begin, muted(begin), 0)
		e.elect("a", short)
		e.send(end, muted(end), short)

		e.send(begin, muted(begin), 0)
		e.elect("a", long)
		e.send(end, muted(end[:len(end)-1])+"\n", holdLimit)
		e.elect("a", 0)
		e.send(toA(2)+large, muted(toA(2)), 0, "refused 1")
	})
	inElection(t, "memory is bounded", func(e *election) {
		const remembered = 1 << 15
		for id := 1; id <= remembered; id++ {
			e.send(asyncPublish("room.c", id, ""), "", 0, fmt.Sprint("bounced ", id))
		}
		next := asyncPublish("room.c", remembered+1, "")
		e.send(next, "", 0, fmt.Sprint("refused ", remembered+1))
		<-time.After(3 * time.Second)
		e.send(next, "", 0, fmt.Sprint("bounced ", remembered+1))
	})
	inElection(t, "a full memory keeps the publishes to a stream", func(e *election) {
		const remembered = 1 << 15
		e.elect("a", long)
		e.send(toA(1), "", holdLimit, "bounced 1")
		for id := 2; id <= remembered; id++ {
			e.send(toA(id), "", 0, fmt.Sprint("bounced ", id))
		}
		<-time.After(10 * time.Second)
		e.elect("a", 0)
		e.send(toA(2)+toA(1), muted(toA(2)), 0, "refused 1")
	})
}
