package checkup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

func TestRealms(t *testing.T) {
	t.Parallel()
	hub := startNode(t, "hub1", "domain: hub", testAccounts+`leafnodes { listen: "127.0.0.1:-1" }`)
	v, err := hub.Varz(nil)
	noError(t, err)
	far := startTap(t, fmt.Sprint("127.0.0.1:", v.LeafNode.Port), 3*batchGap)
	edge := startNode(t, "edge1", "domain: edge", testAccounts+fmt.Sprintf(`leafnodes { remotes: [
		{url: "nats://app:app@%s", account: APP}, {url: "nats://sys:sys@%[1]s", account: "$SYS"}] }`, far.address))
	c := testCluster{hub, edge, startNode(t, "twin", "", testAccounts), startNode(t, "twin", "", testAccounts)}
	for i := range c {
		_, err := c[i:].jetStream(t, "app").CreateStream(t.Context(),
			jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{fmt.Sprint("orders.", i)}, FirstSeq: uint64(10 * i)})
		noError(t, err)
	}
	sys := c.connect(t, "sys")
	app := loginAt(t, Login{URL: hub.ClientURL(), User: "app", Password: "app", JSDomain: "edge"})
	eventually(t, "the leaf node", func() bool {
		_, one := sys.Conn.Request("$SYS.REQ.SERVER."+edge.ID()+".VARZ", nil, time.Second)
		_, other := app.Conn.Request("$JS.edge.API.INFO", nil, time.Second)
		return one == nil && other == nil
	})
	s, err := look(t.Context(), []Source{app, sys, c[2:].monitor()})
	noError(t, err)
	all := Count{4, 4}
	if got := s.computeCoverage(); got != (Coverage{Servers: all, Accounts: all, Streams: all}) || len(leafDown(s)) > 0 {
		t.Errorf("covers %+v, misses %q, and finds %q", got, s.misses, leafDown(s))
	}
	for _, st := range s.Streams {
		if len(st.ReportedReplicas) != 1 || (st.api != nil) != (s.label(&st) == "ORDERS@edge") {
			t.Errorf("%s has %d copies and the API %v", s.label(&st), len(st.ReportedReplicas), st.api)
		}
	}
}

func TestAwaitsOtherClusters(t *testing.T) {
	nodes := []node{{}, {varz: varz{ID: "B"}}}
	noError(t, json.Unmarshal([]byte(`{"outbound_gateways": {"west": {"connection": {"name": "A"}}},
		"inbound_gateways": {"west": [{"connection": {"name": "B"}}, {"connection": {"name": "C"}}]}}`), &nodes[0].Gateways))
	if got := silentNeighbours(nodes, true); !slices.Equal(got, []string{"A", "C"}) {
		t.Errorf("waits for %q", got)
	}
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	c := testCluster{startNode(t, "n1", "", `accounts {
		APP { jetstream: enabled, users: [{user: app, password: app}
			{user: names, password: names, permissions: {publish: {deny: ["$JS.API.*.LIST", "$JS.API.*.LIST.*", "$SYS.>"]}}}
			{user: streams, password: streams, permissions: {publish: "$JS.API.STREAM.LIST"}}
			{user: nothing, password: nothing, permissions: {publish: "orders"}}] }
		$SYS { users: [{user: nohealth, password: nohealth, permissions: {publish: {deny: "$SYS.REQ.SERVER.*.HEALTHZ"}}}
			{user: ping, password: ping,
			permissions: {publish: "$SYS.REQ.SERVER.PING.*", subscribe: "own.>"}}] }}`)}
	addFilled(t, c.jetStream(t, "app"), jetstream.StreamConfig{Name: "ORDERS"})
	for _, want := range []struct {
		login     Login
		consumers Count
		missing   string
	}{
		{Login{User: "names"}, Count{1, 1}, "a system account user who may publish to $SYS.REQ.SERVER.PING.*"},
		{Login{User: "streams"}, Count{0, 1}, "not allowed to publish to $JS.API.CONSUMER.LIST.ORDERS"},
		{Login{User: "nothing"}, Count{}, "not allowed to publish to $JS.API.STREAM.LIST"},
		{Login{User: "ping", InboxPrefix: "own"}, Count{1, 1}, ""},
		{Login{User: "nohealth"}, Count{1, 1}, "the health of n1: the user is not allowed to publish to $SYS.REQ.SERVER."},
		{Login{User: "ping"}, Count{}, "--inbox-prefix"},
		{Login{User: "app", JSDomain: "typo"}, Count{}, "$JS.typo.API"},
	} {
		want.login.URL, want.login.Password = c[0].ClientURL(), want.login.User
		r := lookOnce(t, loginAt(t, want.login))
		if r.Coverage.Consumers != want.consumers || !mentions(r.Missing, want.missing) ||
			want.missing == "" && r.Missing != nil {
			t.Errorf("%s covers %+v, and misses %q", want.login.User, r.Coverage, r.Missing)
		}
	}
}

func TestChecksThatTheLoginForbidsMakeTheReportIncomplete(t *testing.T) {
	var needServers []string
	for _, c := range checks {
		if c.needs == serversAccess {
			needServers = append(needServers, c.id)
		}
	}
	allButReplicas := slices.DeleteFunc(slices.Clone(needServers), func(id string) bool { return id == "replicas-differ" })
	for _, c := range []struct {
		access  access
		ignore  []string
		missing string
	}{
		{serversAccess, nil, ""},
		{accountAccess, allButReplicas, "It affects 1 check: replicas-differ"},
		{accountAccess, needServers, ""},
		{greetingAccess, needServers, "no-leader"},
	} {
		r := (&snapshot{Access: c.access}).report(nil, c.ignore)
		if !mentions(r.Missing, c.missing) || c.missing == "" && r.Missing != nil {
			t.Errorf("access %d with %d ignored checks misses %q, want %q", c.access, len(c.ignore), r.Missing, c.missing)
		}
	}
}

func TestTokenAsUser(t *testing.T) {
	loginAt(t, Login{URL: startNode(t, "n1", "", "authorization { token: secret }").ClientURL(), User: "secret"})
}

func TestLongLists(t *testing.T) {
	t.Parallel()
	const accounts, streams = 1030, 260 // a little more than a page of each
	var more strings.Builder
	for i := range accounts - 1 {
		fmt.Fprintf(&more, "A%d { jetstream: enabled }\n", i)
	}
	c := testCluster{startNode(t, "n1", "", strings.Replace(testAccounts, "APP", more.String()+"APP", 1))}
	js := c.jetStream(t, "app")
	for i := range streams {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: fmt.Sprint(i), Storage: jetstream.MemoryStorage})
		noError(t, err)
	}
	for i, source := range []Source{c.connect(t, "app"), c.connect(t, "sys"), c.monitor()} {
		got := lookOnce(t, source).Coverage
		if got.Streams != (Count{streams, streams}) || i > 0 && got.Accounts != (Count{accounts, accounts}) {
			t.Errorf("source %d covers %+v", i, got)
		}
	}
}

func TestPagesWithGaps(t *testing.T) {
	t.Parallel()
	c := testCluster{startNode(t, "n1", "", testAccounts)}.connect(t, "app")
	c.apiPrefix = "mock"
	_, err := c.Conn.Subscribe("mock.STREAM.LIST", func(m *nats.Msg) {
		_ = m.Respond([]byte(`{"total":5,"limit":2,` + map[string]string{
			`{"offset":0}`: `"streams":[{"config":{"name":"B"}}],"missing":["A"]}`,
			`{"offset":2}`: `"streams":[{"config":{"name":"C"}}],"missing":["C","D"],"offline":{"D":"too new"}}`,
			`{"offset":4}`: `"streams":[]}`,
		}[string(m.Data)]))
	})
	noError(t, err)
	r := lookOnce(t, c)
	for _, want := range []string{"the stream A", "the stream C", "4 of 5", "stream D: too new"} {
		if r.Coverage.Streams != (Count{1, 5}) || !strings.Contains(fmt.Sprint(r), want) {
			t.Errorf("want 1 of 5 streams and %q: %+v", want, r)
		}
	}
}

func TestSparesMaxPending(t *testing.T) {
	t.Parallel()
	c := testCluster{startNode(t, "n1", "", testAccounts+"max_pending: 1MB")}
	nodes, err := c.connect(t, "sys").discoverServers(t.Context())
	noError(t, err)
	nodes[0].JS.Streams = 10_000
	if err := nodes[0].readReplicas(t.Context(), false); !strings.Contains(fmt.Sprint(err), "max_pending") {
		t.Errorf("ends with %v", err)
	}
}

func TestWaitsWhileBytesArrive(t *testing.T) {
	for size, want := range map[int]time.Duration{1000: 13 * time.Second, len("PING\r\n"): 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			l, start := newWatchdog(), time.Now()
			near, far := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, watchedConn{near, l}) }()
			go func() {
				for i := 0; i < 10 && await.Sleep(t.Context(), time.Second); i++ {
					_, _ = far.Write(make([]byte, size))
				}
				_ = far.Close()
			}()
			ctx, done := l.requestContext(t.Context(), "jsz", 3*time.Second)
			defer done()
			if <-ctx.Done(); time.Since(start) != want || !errors.Is(context.Cause(ctx), errTimeout) {
				t.Errorf("%d bytes a second: %v after %s", size, context.Cause(ctx), time.Since(start))
			}
		})
	}
}

// mockMonitor is the monitoring port of a server whose replicas are what details writes.
func mockMonitor(t *testing.T, details http.HandlerFunc) Monitor {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("streams") {
			details(w, r)
			return
		}
		_, _ = io.WriteString(w, `{"server_id":"n1","version":"2.15.3","accounts":2,"streams":7,
			"trusted_operators_jwt":["x"],
			"account_detail":{"decoded_jwt":{"nats":{"limits":{"tiered_limits":{"R3":{"disk_storage":500}}}}}}}`)
	}))
	t.Cleanup(s.Close)
	return Monitor{URLs: []string{s.URL}, Timeout: time.Minute}
}

func answering(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) }
}

func TestBrokenAnswers(t *testing.T) {
	for want, details := range map[string]http.HandlerFunc{
		"EOF":             answering(`{"account_details":[{"name":"A`),
		"1 of 2 accounts": answering(`{"accounts":2,"streams":7,"account_details":[{"name":"A"}]}`),
		"load balancer":   answering(`{"server_id":"n2"}`),
		"404":             http.NotFound,
	} {
		if r := lookOnce(t, mockMonitor(t, details)); !mentions(r.Missing, want) || r.Coverage.Streams != (Count{0, 7}) {
			t.Errorf("covers %+v and misses %q, want %q", r.Coverage, r.Missing, want)
		}
	}
}

func TestAccountsOfAnOperator(t *testing.T) {
	const same = `"name":"shop","stream_detail":[{"name":"ORDERS","config":{"num_replicas":3},"state":{"bytes":100}}]`
	m := mockMonitor(t, answering(`{"account_details":[{"id":"A",`+same+`},{"id":"B",`+same+`}]}`))
	s, err := look(t.Context(), []Source{m})
	noError(t, err)
	if r3 := s.Accounts[1].Tiers["R3"]; len(s.Streams) != 2 || r3.Storage != 300 || r3.Limits.Storage != 500 {
		t.Errorf("%d streams in %+v", len(s.Streams), s.Accounts)
	}
}

func TestInterrupt(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m := mockMonitor(t, func(_ http.ResponseWriter, r *http.Request) { cancel(); <-r.Context().Done() })
	if r, err := Run(ctx, []Source{m}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("returns %+v, %v", r, err)
	}
}

func TestOfflineWithoutItsUser(t *testing.T) {
	var before *snapshot
	for _, names := range [][2]string{{"NEW", "BRIEF1"}, {"NEW", "BRIEF2"}} {
		s := recorded(t, healthy)
		subs := fmt.Sprintf(`{"subscriptions_list":[
			{"subject":"%s.%s"},{"subject":"%[1]s.%[3]s"},{"subject":"%[1]s.%[4]s"}]}`,
			"$JSC.SI."+s.Streams[0].AccountID, s.Streams[0].Config.Name, names[0], names[1])
		s.node("n2").send = func(_ context.Context, _ monitorRequest, _ requestCost, read func(*json.Decoder) error) error {
			return read(json.NewDecoder(strings.NewReader(subs)))
		}
		s.before, before = before, s
		probeOfflineStreams(t.Context(), s)
	}
	if got := fmt.Sprint(before.Offline); got != "[stream NEW]" {
		t.Errorf("offline: %s", got)
	}
}

func TestGivesUpOnASilentAPI(t *testing.T) {
	t.Parallel()
	c := testCluster{startNode(t, "n1", "", testAccounts)}.connect(t, "app")
	c.apiPrefix, c.Timeout = "mock", 100*time.Millisecond-listGatherTimeout
	asked, err := c.Conn.SubscribeSync("mock.>")
	noError(t, err)
	api := newAccountAPI(c)
	var wg sync.WaitGroup
	for range 10 * maxInFlight {
		wg.Go(func() { _, _ = api.list(t.Context(), "CONSUMER", ".ORDERS") })
	}
	wg.Wait()
	noError(t, c.Conn.Flush())
	if n, _, _ := asked.Pending(); n == 0 || n >= 2*maxInFlight {
		t.Errorf("has sent %d requests", n)
	}
}
