package membershipd

import (
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/memory"
)

// tighter gives the reason for each default that may be below that of nats-server.
var tighter = map[string]string{
	"MaxConn":                "the store needs half of the file descriptors",
	"JetStreamConcurrentIOs": "each needs a file descriptor; more only wait",
	"JetStreamMaxMemory":     "a replica must fit on any node, so the limit does not follow the machine",
	"JetStreamMaxStore":      "likewise",
	"LameDuckDuration":       "JetStream has stopped by then, so clients are better off on another node",
	"LameDuckGracePeriod":    "likewise",
	"Cluster.PingInterval":   "queue groups and direct gets must avoid a node that is lost",
	"Cluster.MaxPingsOut":    "likewise",
	"ConnectErrorReports":    "it only concerns the log",
	"Role.Connections":       "one user that leaks must not take all connections of a node",
	"Role.Subscriptions":     "every node holds the subscriptions that one client leaks",
	"PerSource":              "one host without a login must not take all connections of a node",
}

// defaults are all numbers that limit a client.
type defaults struct {
	*server.Options

	Role      access.Limits
	PerSource int
}

func TestNoDefaultIsTighterThanOnPlainNATS(t *testing.T) {
	t.Parallel()
	c := DefaultConfig()
	c.Name, c.DataDir = "n1", t.TempDir()
	o, err := serverOptions(c, 3, "secret", nil)
	if err != nil {
		t.Fatal(err)
	}
	p := &server.Options{ServerName: "n1", JetStream: true, Cluster: server.ClusterOpts{Name: "c", Port: o.Cluster.Port}}
	for _, options := range []*server.Options{o, p} {
		if _, err := server.NewServer(options); err != nil { // it fills in the defaults, and opens no port
			t.Fatal(err)
		}
	}
	p.StreamMaxBufferedSize, p.StreamMaxBufferedMsgs = 128<<20, 100_000 // it applies these only when it creates a stream
	if silence := o.Cluster.PingInterval * time.Duration(o.Cluster.MaxPingsOut); silence <= 5*time.Second {
		t.Errorf("a route closes after %s, while stock clients still wait for answers on it", silence)
	}
	plain := defaults{Options: p, Role: access.Limits{Pending: p.MaxPending, Payload: int(p.MaxPayload)}}
	for _, role := range access.Builtins() {
		ours := defaults{o, role.Limits.Within(c.roleLimits()), c.firewall(o, nil, nil, nil).PerSource}
		compareDefaults(t, "", reflect.ValueOf(ours), reflect.ValueOf(plain))
	}
}

func TestTheSettingsFileOverridesTheStreamQueue(t *testing.T) {
	t.Parallel()
	queueBytes, queueMsgs := memory.StreamQueueLimits(memory.AvailableBytes())
	for text, want := range map[string][2]int64{
		"": {queueBytes, int64(queueMsgs)},
		"jetstream { max_buffered_size: 8MB, max_buffered_msgs: 2000 }": {8 << 20, 2000},
	} {
		c := DefaultConfig()
		c.Name, c.DataDir = "n1", t.TempDir()
		if err := c.ReadSettings(putFile(t, c.DataDir+".conf", text, 0o600), nil); err != nil {
			t.Fatal(err)
		}
		o, err := serverOptions(c, 3, "secret", nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]int64{o.StreamMaxBufferedSize, int64(o.StreamMaxBufferedMsgs)}; got != want {
			t.Errorf("with %q, the limits of a stream's queue are %v, want %v", text, got, want)
		}
	}
}

func compareDefaults(t *testing.T, name string, ours, plain reflect.Value) {
	t.Helper()
	// A number that is not set stands for no limit, or for one that the server chooses later.
	limit := func(v reflect.Value) float64 {
		if n := v.Convert(reflect.TypeFor[float64]()).Float(); n > 0 {
			return n
		}
		return math.Inf(1)
	}
	switch {
	case ours.Kind() == reflect.Struct:
		for f := range ours.Type().Fields() {
			if a, b := ours.FieldByIndex(f.Index), plain.FieldByIndex(f.Index); f.Anonymous {
				compareDefaults(t, name, a.Elem(), b.Elem())
			} else if f.IsExported() {
				compareDefaults(t, strings.TrimPrefix(name+"."+f.Name, "."), a, b)
			}
		}
	case !ours.CanConvert(reflect.TypeFor[float64]()), tighter[name] != "":
	case limit(ours) < limit(plain):
		t.Errorf("%s is %v, and %v on nats-server: raise it, or give the reason", name, ours, plain)
	}
}
