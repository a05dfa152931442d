package discover_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/logger"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/scenarios/experiment"
)

// trace collects the subjects that clients publish to, from a server's log.
type trace struct {
	*logger.Logger
	subjects sync.Map
}

var published = regexp.MustCompile(`<<- \[H?PUB (\S+)`)

func (l *trace) Tracef(format string, args ...any) {
	if m := published.FindStringSubmatch(fmt.Sprintf(format, args...)); m != nil {
		l.subjects.Store(m[1], true)
	}
}

func startShop(t *testing.T) *server.Server {
	options := &server.Options{NoLog: true, NoSigs: true}
	if err := options.ProcessConfigString(fmt.Sprintf(`server_name: a, listen: "127.0.0.1:-1"
		jetstream { store_dir: %q, sync_interval: always }
		accounts {
			SHOP { jetstream: enabled, users: [{user: shop, password: %[2]s}] }
			$SYS { users: [{user: sys, password: %[2]s}] }
		}`, t.TempDir(), secret)); err != nil {
		t.Fatal(err)
	}
	s := must(server.NewServer(options))
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the server does not start")
	}
	nc := must(nats.Connect(s.ClientURL(), nats.UserInfo("shop", secret)))
	defer nc.Close()
	js := must(nc.JetStream(nats.MaxWait(time.Minute)))
	must(js.AddStream(&nats.StreamConfig{Name: "ORDERS", MaxAge: time.Hour, Metadata: map[string]string{"key": secret}}))
	must(js.AddConsumer("ORDERS", &nats.ConsumerConfig{Durable: "bill", AckPolicy: nats.AckExplicitPolicy, MaxDeliver: 7}))
	must(js.AddConsumer("ORDERS", &nats.ConsumerConfig{InactiveThreshold: time.Hour}))
	return s
}

func TestRunningClusterIsOnlyRead(t *testing.T) {
	s, log := startShop(t), &trace{Logger: logger.NewFileLogger(os.DevNull, false, false, false, false)}
	s.SetLoggerV2(log, false, true, true)
	for user, writes := range map[string]string{
		"shop": "{cluster: {size: 1, server: v%s}, streams: [chaos.d/streams/ORDERS.json]}",
		"sys": "{cluster: {size: 1, server: v%s, config: chaos.d/nats-1.conf}, " +
			"streams: [{file: chaos.d/streams/SHOP/ORDERS.json, account: SHOP}]}",
	} {
		conn := must(checkup.Connect(checkup.Login{URL: s.ClientURL(), User: user, Password: secret}, time.Minute))
		t.Cleanup(conn.Close)
		d := newDraft(t)
		d.AddRunning(must(conn.Deployment(t.Context())))
		compare(t, d, "says: [ORDERS that are not durable]\nwrites: "+fmt.Sprintf(writes, server.VERSION))
		f := must(experiment.Read("chaos.yaml"))
		if o := f.Objects; len(o) != 2 || o[0].StreamConfig.MaxAge != time.Hour || o[1].ConsumerConfig.MaxDeliver != 7 {
			t.Errorf("%s: the experiment has %+v", user, o)
		}
		if settings := fmt.Sprint(f.Settings.Settings); user == "sys" && !strings.Contains(settings, "always") {
			t.Errorf("the settings lack sync_interval: %s", settings)
		}
	}
	var asked []string
	for subject := range log.subjects.Range {
		asked = append(asked, strings.NewReplacer("$SYS.REQ.SERVER.", "", s.ID()+".", "").Replace(subject.(string)))
	}
	slices.Sort(asked)
	const questions = "$JS.API.CONSUMER.LIST.ORDERS $JS.API.INFO $JS.API.STREAM.LIST $SYS.REQ.USER.INFO " +
		"HEALTHZ JSZ PING.CONNZ PING.VARZ VARZ"
	if got := strings.Join(asked, " "); got != questions {
		t.Errorf("the server got %s, want only %s", got, questions)
	}
}
