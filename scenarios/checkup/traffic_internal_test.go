package checkup

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// tap relays connections, and keeps what each client has sent.
type tap struct {
	address string
	mu      sync.Mutex
	sent    map[net.Conn][]byte
}

func startTap(t *testing.T, to string, delay time.Duration) *tap {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	p := &tap{address: l.Addr().String(), sent: map[net.Conn][]byte{}}
	relay := func(client net.Conn) {
		defer func() { _ = client.Close() }()
		target, err := new(net.Dialer).DialContext(t.Context(), "tcp", to)
		if err != nil {
			return
		}
		defer func() { _ = target.Close() }()
		go func() { _, _ = io.Copy(client, target) }()
		for b := make([]byte, 1<<16); err == nil; {
			var n int
			n, err = client.Read(b)
			p.mu.Lock()
			p.sent[client] = append(p.sent[client], b[:n]...)
			p.mu.Unlock()
			await.Sleep(t.Context(), delay)
			_, _ = target.Write(b[:n])
		}
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go relay(client)
		}
	}()
	return p
}

// requests parses all that was sent.
func (p *tap) requests(t *testing.T, next func(*bufio.Reader) (string, error)) (all []string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, sent := range p.sent {
		r := bufio.NewReader(bytes.NewReader(sent))
		for request, err := next(r); !errors.Is(err, io.EOF); request, err = next(r) {
			noError(t, err)
			all = append(all, request)
		}
	}
	return all
}

func nextNATS(r *bufio.Reader) (string, error) {
	line, err := r.ReadString('\n')
	if words := strings.Fields(line); err == nil && strings.HasSuffix(words[0], "PUB") {
		payload, _ := strconv.Atoi(words[len(words)-1])
		_, err = r.Discard(payload + len("\r\n"))
	}
	return strings.TrimSpace(line), err
}

func nextHTTP(r *bufio.Reader) (string, error) {
	req, err := http.ReadRequest(r)
	if err != nil {
		return "", err
	}
	return req.Method + " " + req.URL.Path, nil
}

// harmless does not use the list that the code goes by, so that a wrong entry there fails the test.
var harmless = regexp.MustCompile(`^(CONNECT |PING$|PONG$|UNSUB |SUB _INBOX\.|GET /` + endpoints + `$|H?PUB (` +
	`\$SYS\.REQ\.(SERVER\.\w+\.` + endpoints + `|USER\.INFO)|` +
	`\$JS\.API\.(INFO|((STREAM|CONSUMER)\.(LIST|NAMES|INFO)|STREAM\.MSG\.GET|DIRECT\.GET)(\.\S+)?)) _INBOX\.)`)

const endpoints = `(?i:varz|routez|gatewayz|leafz|jsz|healthz|accountz|subsz|connz|raftz)`

func TestOnlyReads(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testAccounts)
	js := c.jetStream(t, "app")
	for _, config := range []jetstream.StreamConfig{
		{Name: "ORDERS", Replicas: 3, AllowDirect: true},
		{Name: "JOBS", Replicas: 3, Retention: jetstream.WorkQueuePolicy},
		{Name: "COPY", Sources: []*jetstream.StreamSource{{Name: "ORDERS"}}, Subjects: []string{"COPY"}},
	} {
		addFilled(t, js, config)
	}
	client, web := startTap(t, c[0].Addr().String(), 0), startTap(t, c[0].MonitorAddr().String(), 0)
	app := loginAt(t, Login{URL: client.address, User: "app", Password: "app"})
	sys := loginAt(t, Login{URL: client.address, User: "sys", Password: "sys"})
	var wg sync.WaitGroup
	for _, sources := range [][]Source{{app}, {app, Monitor{URLs: []string{web.address}, Timeout: time.Minute}, sys}} {
		wg.Go(func() {
			r, err := Run(t.Context(), sources, nil)
			if err != nil || r.Coverage.Streams != (Count{3, 3}) || r.Coverage.Accounts != (Count{1, 1}) {
				t.Errorf("%d sources: %+v, %v", len(sources), r, err)
			}
		})
	}
	wg.Wait()
	if _, err := newAccountAPI(app).request(t.Context(), "STREAM.PURGE.ORDERS", ""); !errors.Is(err, errNotReadOnly) {
		t.Errorf("a purge ends with %v", err)
	}
	sent := append(client.requests(t, nextNATS), web.requests(t, nextHTTP)...)
	for _, want := range []string{"GET /jsz", ".JSZ ", "CONSUMER.LIST.JOBS", ".GET.ORDERS"} {
		if !mentions(sent, want) {
			t.Errorf("the tap has not seen %q", want)
		}
	}
	if others := slices.DeleteFunc(sent, harmless.MatchString); len(others) > 0 {
		t.Errorf("a checkup sends %q", others)
	}

	_, err := app.Conn.Request("$JS.API.CONSUMER.MSG.NEXT.JOBS.reader", nil, time.Minute)
	noError(t, err)
	if others := slices.DeleteFunc(client.requests(t, nextNATS), harmless.MatchString); len(others) != 1 {
		t.Errorf("after a fetch, the test objects to %q", others)
	}
}

func TestUserOfAnAccountCountsTheOtherServers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testAccounts)
	addFilled(t, c.jetStream(t, "app"), jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	r := lookOnce(t, c[:1].connect(t, "app"))
	named := slices.ContainsFunc(r.Skipped, func(s Skipped) bool { return mentions(s.Checks, "the server n3") })
	if r.Coverage.Servers != (Count{1, 3}) || !named || len(r.Missing) != 1 || !mentions(r.Missing, "replicas-differ") {
		t.Errorf("%+v", r)
	}
}

func TestStreamOnStoppedServer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testAccounts)
	js := c.jetStream(t, "app")
	var lost string
	stopped := -1
	for i := 0; stopped < 0; i++ { // until a follower gets one, which spares an election
		lost = "S" + strconv.Itoa(i)
		addFilled(t, js, jetstream.StreamConfig{Name: lost})
		stopped = slices.IndexFunc(c, func(s *server.Server) bool {
			return s.JetStreamIsStreamLeader("APP", lost) && !s.JetStreamIsLeader()
		})
	}
	if r := lookOnce(t, c[:1].monitor()); r.Coverage.Servers != (Count{1, 3}) || !mentions(r.Missing, "n3") {
		t.Errorf("one monitoring port of three: %+v", r)
	}
	c[stopped].Shutdown()
	c = slices.Delete(c, stopped, stopped+1)
	eventually(t, "the end of its routes", func() bool { return c[0].NumRemotes() == 1 && c[1].NumRemotes() == 1 })
	sys, app := c.connect(t, "sys"), c.connect(t, "app")
	if r := lookOnce(t, sys); r.Coverage.Servers != (Count{2, 3}) || !mentions(r.Missing, "only on the missing servers") {
		t.Errorf("the system account: %+v", r)
	}
	for _, sources := range [][]Source{{app}, {sys, app}} {
		r := lookOnce(t, sources...)
		named := slices.ContainsFunc(r.Findings, func(f Finding) bool {
			return f.ID == "no-leader" && slices.Contains(f.Assets, Asset{Account: "APP", Stream: lost})
		})
		if n := r.Coverage.Streams; !named || n.Examined != n.Expected-1 || r.Coverage.Consumers != n {
			t.Errorf("%d sources: %+v", len(sources), r)
		}
	}
}
