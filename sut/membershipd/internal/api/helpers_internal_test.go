package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

const quiet = 300 * time.Millisecond // in which nothing forbidden may happen

// oneServer returns a client of a nats-server with the settings bucket and, if wanted, the audit
// stream.
func oneServer(t *testing.T, trail bool) streams.Client {
	t.Helper()
	js := emptyServer(t)
	for _, s := range streams.All() {
		if s.Label == streams.BucketSettings || s.Audit && trail {
			create(t, js, s.Config(1))
		}
	}
	return js
}

func create(t *testing.T, js streams.Client, c jetstream.StreamConfig) {
	t.Helper()
	if err := js.CreateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

func emptyServer(t *testing.T) streams.Client {
	t.Helper()
	// A stream may stage an atomic batch after its server has shut down, which fails the removal of t.TempDir.
	dir, err := os.MkdirTemp("", "api-test-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return startServer(t, &server.Options{JetStream: true, StoreDir: dir})
}

func startServer(t *testing.T, o *server.Options) streams.Client {
	t.Helper()
	o.DontListen, o.NoSigs, o.NoLog = true, true, true
	srv, err := server.NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !srv.ReadyForConnections(servertest.WaitTimeout) {
		t.Fatal("the server does not start")
	}
	nc, err := servertest.Dial("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return streams.Client{NC: nc}
}

// cluster is one nats-server with all buckets, and the API servers of several nodes on it.
type cluster struct {
	t     *testing.T
	js    streams.Client
	nodes []*Server
}

// self may do everything.
var self = caller{key: "self", control: access.ControlWrite, own: true}

// newCluster creates buckets of that size, or of their usual size for 0.
func newCluster(t *testing.T, size int64) *cluster {
	t.Helper()
	c := &cluster{t: t, js: emptyServer(t)}
	for _, s := range streams.All() {
		conf := s.Config(1)
		if size > 0 {
			conf.MaxBytes = size
		}
		create(t, c.js, conf)
	}
	return c
}

// node starts the API server of another node.
func (c *cluster) node(name string) *Server {
	c.t.Helper()
	return c.nodeIn(name, filepath.Join(c.t.TempDir(), "access"))
}

// nodeIn starts a node that finds its copy of the users in dir.
func (c *cluster) nodeIn(name, dir string) *Server {
	c.t.Helper()
	log := slog.New(slog.DiscardHandler)
	known := users.New(users.Config{Node: name, Dir: dir, Enforce: true}, log)
	if err := known.Load(name); err != nil {
		c.t.Fatal(err)
	}
	trail := NewTrail(c.js, log, func() bool { return true })
	a := New(Config{
		Node: name, ClusterSize: func() int { return 3 }, JS: c.js, Log: log, Users: known,
		Identities: users.NewIdentities(name, nil, known), Trail: trail,
		Replicas: streams.NewReplicaTarget(1), Scale: func(int) {}, Count: func(string, string, time.Duration) {},
		Health: func() health.Snapshot {
			return health.Snapshot{At: time.Now(), Facts: health.Facts{Internal: true},
				Judgement: health.Judgement{Quorum: health.Quorum{Have: 2, Need: 2}}}
		},
	})
	ctx, stop := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	known.Watch(ctx, &tasks, c.js)
	tasks.Go(func() { known.Persist(ctx, c.js.NC) })
	tasks.Go(func() { _ = known.Refresh(ctx, c.js.NC) })
	tasks.Go(func() { _ = trail.Run(ctx) })
	c.t.Cleanup(func() {
		stop()
		tasks.Wait()
	})
	untilTrue(c.t, "the users are loaded", known.Loaded)
	c.nodes = append(c.nodes, a)
	return a
}

// change makes a change as self, and waits until all nodes have applied it.
func (c *cluster) change(do handler, req any) control.Change {
	c.t.Helper()
	body, err := json.Marshal(req)
	if err != nil {
		c.t.Fatal(err)
	}
	resp, err := do(c.t.Context(), self, body)
	if err != nil {
		c.t.Fatalf("%+v: %v", req, err)
	}
	ch := resp.(control.Change)
	for _, a := range c.nodes {
		untilTrue(c.t, a.node+" follows", func() bool {
			now, _ := a.users.Index().Revisions()
			return slices.Max(now[:]) >= ch.Revision
		})
	}
	return ch
}

// add creates a user and returns its key.
func (c *cluster) add(a *Server, name, role string) string {
	c.t.Helper()
	key := userKey(c.t)
	c.change(a.userAdd, control.UserAddRequest{Name: name, Key: key, Role: role})
	return key
}

func userKey(t testing.TB) string {
	t.Helper()
	kp, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	key, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

var untilTrue = servertest.WaitUntil

func wantControl(t testing.TB, err error, want control.Code) {
	t.Helper()
	var e *control.Error
	if !errors.As(err, &e) || e.Code != want {
		t.Errorf("got %v, want the code %s", err, want)
	}
}

func putFile(t testing.TB, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// lockedBuffer collects a log.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
