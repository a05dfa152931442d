//go:build long

package objects_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"
	"github.com/nats-io/nuid"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/internal/child"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// This file starts the clusters of the benchmarks. Each node is a child process of the test binary, so that its CPU
// time can be told from the client's.

const (
	daemonEnv = "OBJECTS_TEST_DAEMON" // a membershipd.Config as JSON
	plainEnv  = "OBJECTS_TEST_PLAIN"  // the text of a nats-server configuration file

	clusterSize      = 3
	idlePeriod       = 3 * time.Second
	operationTimeout = 5 * time.Minute // 20,000 synced operations take long on a busy machine
)

func TestMain(m *testing.M) {
	var err error
	switch {
	case os.Getenv(daemonEnv) != "":
		err = runDaemon(os.Getenv(daemonEnv))
	case os.Getenv(plainEnv) != "":
		err = runPlain(os.Getenv(plainEnv))
	default:
		os.Exit(m.Run())
	}
	fmt.Fprintln(os.Stderr, "a node has stopped:", err)
	os.Exit(1)
}

func runDaemon(settings string) error {
	var config membershipd.Config
	if err := json.Unmarshal([]byte(settings), &config); err != nil {
		return err
	}
	config.Log = slog.New(slog.DiscardHandler)
	daemon, err := membershipd.New(config)
	if err != nil {
		return err
	}
	return daemon.Run(context.Background())
}

func runPlain(settings string) error {
	options := &server.Options{}
	if err := options.ProcessConfigString(settings); err != nil {
		return err
	}
	srv, err := server.NewServer(options)
	if err != nil {
		return err
	}
	srv.Start()
	srv.WaitForShutdown()
	return nil
}

type cluster struct {
	name    string
	clients []string // the client address of node i, whose name is "n" followed by i
	login   []nats.Option
	pids    []int

	idleLoad float64 // CPU seconds per second of all nodes, without clients
}

// startClusters returns the daemon's cluster first.
func startClusters(b *testing.B) []*cluster {
	clusters := []*cluster{startDaemons(b), startPlain(b, "always", "always"), startPlain(b, "default", "2m")}
	newBuckets(b, clusters, clusterSize, true) // waits until all nodes take replicas
	await.Sleep(b.Context(), idlePeriod)       // lets the work of the start end
	for _, c := range clusters {
		before, began := c.cpuTime(b), time.Now()
		await.Sleep(b.Context(), idlePeriod)
		c.idleLoad = float64(c.cpuTime(b)-before) / float64(time.Since(began))
	}
	return clusters
}

func startDaemons(b *testing.B) *cluster {
	key, err := nkeys.CreateUser()
	must(b, err)
	public, err := key.PublicKey()
	must(b, err)
	dir := b.TempDir()
	keysFile, passFile := filepath.Join(dir, "keys"), filepath.Join(dir, "pass")
	must(b, os.WriteFile(keysFile, []byte(public+" admin\n"), 0o600))
	must(b, os.WriteFile(passFile, []byte(nuid.Next()), 0o600))

	c := &cluster{name: "daemon", clients: addresses(b), login: []nats.Option{nats.Nkey(public, key.Sign)}}
	routes, http := addresses(b), addresses(b)
	for i := range clusterSize {
		config := membershipd.DefaultConfig()
		config.Name, config.DataDir = fmt.Sprint("n", i), b.TempDir()
		config.Routes, config.ClusterListen = routes, routes[i]
		config.ClientListen, config.HTTPListen, config.MonitorListen = c.clients[i], http[i], ""
		config.ClusterPassFile, config.StaticKeysFile = passFile, keysFile
		settings, err := json.Marshal(config)
		must(b, err)
		c.startNode(b, daemonEnv+"="+string(settings))
	}
	return c
}

func startPlain(b *testing.B, name, syncInterval string) *cluster {
	c := &cluster{name: name, clients: addresses(b)}
	routes := addresses(b)
	for i := range clusterSize {
		c.startNode(b, plainEnv+"="+fmt.Sprintf(`server_name: n%d, listen: %q
			jetstream { store_dir: %q, sync_interval: %q }
			cluster { name: plain, listen: %q, routes: ["nats://%s"] }`,
			i, c.clients[i], b.TempDir(), syncInterval, routes[i], strings.Join(routes, `", "nats://`)))
	}
	return c
}

// addresses reserves one address for each node.
func addresses(b *testing.B) (all []string) {
	ports, err := loopback.ReserveAll(clusterSize)
	must(b, err)
	b.Cleanup(func() { must(b, loopback.ReleaseAll(ports)) })
	for _, port := range ports {
		all = append(all, port.Addr)
	}
	return all
}

func (c *cluster) startNode(b *testing.B, env string) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), env)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = child.DiesWithParent()
	must(b, cmd.Start())
	c.pids = append(c.pids, cmd.Process.Pid)
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the kill
	})
}

// cpuTime returns the CPU time that all nodes have used so far.
func (c *cluster) cpuTime(b *testing.B) (total time.Duration) {
	for _, pid := range c.pids {
		var used unix.Timespec
		must(b, unix.ClockGettime(int32(^pid<<3|2), &used)) // the clock ID that clock_getcpuclockid(3) computes
		total += time.Duration(used.Nano())
	}
	return total
}

func (c *cluster) connect(b *testing.B, node int) jetstream.JetStream {
	var nc *nats.Conn
	servertest.WaitUntil(b, c.name+" accepts a client", func() bool {
		nc, _ = servertest.Dial("nats://"+c.clients[node], c.login...)
		return nc != nil
	})
	b.Cleanup(nc.Close)
	return servertest.JetStream(b, nc)
}

// A bucket is an object store on one cluster, with a client.
type bucket struct {
	cluster *cluster
	js      jetstream.JetStream
	store   jetstream.ObjectStore
	stream  jetstream.Stream
}

// newBuckets creates a bucket on each cluster, and connects either to its stream leader or to another node.
func newBuckets(b *testing.B, clusters []*cluster, replicas int, atLeader bool) (buckets []*bucket) {
	for _, c := range clusters {
		config := jetstream.ObjectStoreConfig{Bucket: nuid.Next(), Replicas: replicas}
		admin, node := c.connect(b, 0), -1
		servertest.RetryUntil(b, "the bucket has a leader", func(ctx context.Context) bool {
			if _, err := admin.CreateObjectStore(ctx, config); err != nil {
				return false
			}
			if stream, err := admin.Stream(ctx, "OBJ_"+config.Bucket); err == nil {
				node = slices.Index([]string{"n0", "n1", "n2"}, stream.CachedInfo().Cluster.Leader)
			}
			return node >= 0
		})
		b.Cleanup(func() { must(b, admin.DeleteObjectStore(context.Background(), config.Bucket)) })
		if !atLeader {
			node = (node + 1) % clusterSize
		}
		js := c.connect(b, node)
		store, err := js.ObjectStore(b.Context(), config.Bucket)
		must(b, err)
		stream, err := js.Stream(b.Context(), "OBJ_"+config.Bucket)
		must(b, err)
		buckets = append(buckets, &bucket{cluster: c, js: js, store: store, stream: stream})
	}
	return buckets
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
