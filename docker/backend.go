// Package docker runs clusters in containers, through testcontainers-go. Each node has three:
//
//	pause    owns the network and PID namespaces, the alias and the published ports
//	daemon   the build under test; joins both namespaces, and can restart with the same address and volume
//	faultd   the fault agent; joins both namespaces, and is controlled through its standard input
//
// An agent in the daemon's own namespaces would lose them, and its faults, at the first restart.
//
// testcontainers finds the engine, and creates containers and networks. The engine's own client does the rest: a
// node must stay dead after a kill, and start again as the same container. [Sweep] removes what a dead run has left.
//
// # Your own containers
//
// Importing this package changes nothing. But its first connection to an engine turns off the reaper and the log of
// testcontainers, which has one setting of each for the whole process. The reaper needs an image from a registry,
// and this package works without one. To keep the reaper, call [testcontainers.ReadConfig] before that connection;
// it then watches the clusters too. Child processes always keep theirs.
package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"
	tclog "github.com/testcontainers/testcontainers-go/log"

	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// Name is the backend's name in reports and on the command line.
const Name = "docker"

// Timeouts of requests to the engine.
const (
	connectTimeout = 3 * time.Second
	answerTimeout  = 15 * time.Second // an overloaded engine takes seconds
	reachTimeout   = 2 * time.Second
)

// Options configure a Backend.
type Options struct {
	Pause string // static binary of docker/pause
	Agent string // static binary of cmd/faultd
	// PowerFS is the binary of cmd/powerfs for this host. Without it there are no power failures
	// and disk faults.
	PowerFS string
	// Publish publishes the nodes' ports on the host's loopback interface. The backend does so
	// anyway if it cannot reach container addresses. A harness in a container that joins the
	// nodes' network publishes nothing.
	Publish bool
}

// Backend makes clusters on the engine that the docker command uses. The first connection sets
// DOCKER_HOST to that engine, so that child processes use the same one.
type Backend struct {
	opts     Options
	provider *testcontainers.DockerProvider
	cli      *testcontainers.DockerClient
	owner    owner

	mu      sync.Mutex
	images  map[string]image // by path of the binary
	publish bool
}

var _ cluster.Backend = (*Backend)(nil)

// configureTestcontainers turns off the reaper and the log; see the package's comment. testcontainers reads its
// variables once, so that of the reaper is set only for that moment.
var configureTestcontainers = sync.OnceValue(func() error {
	const noReaper = "TESTCONTAINERS_RYUK_DISABLED"
	before := variables{noReaper: os.Getenv(noReaper)}
	if err := (variables{noReaper: "true"}).export(); err != nil {
		return err
	}
	testcontainers.ReadConfig()
	tclog.SetDefault(tclog.NewNoopLogger())
	return before.export()
})

func newProvider() (*testcontainers.DockerProvider, error) {
	if err := configureTestcontainers(); err != nil {
		return nil, err
	}
	p, err := testcontainers.NewDockerProvider(testcontainers.WithLogger(tclog.NewNoopLogger()))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoEngine, err)
	}
	return p, nil
}

// Available checks that an engine answers. It returns ErrNoEngine if no engine accepts a
// connection, and ErrSilentEngine if one does but does not answer within 15 seconds.
//
// Away from the engine's host, it also starts a small container once, and fails if it cannot reach it.
func Available(ctx context.Context) error {
	b, err := New(ctx, Options{})
	if err != nil {
		return err
	}
	defer func() { _ = b.Close() }() // all requests have ended
	if b.containersUnreachable(ctx) {
		return errOutOfReach
	}
	return nil
}

// Engine returns the engine's name and version.
func Engine(ctx context.Context) (string, error) {
	if runtime.GOOS == "windows" {
		return "", errors.New("on Windows, containers need chaos to run in WSL")
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	type answer struct {
		s   string
		err error
	}
	ch := make(chan answer, 1) // testcontainers looks for the engine without a context
	go func() {
		s, err := engine(ctx)
		ch <- answer{s, err}
	}()
	select {
	case a := <-ch:
		return a.s, a.err
	case <-ctx.Done():
		return "", fmt.Errorf("%w within %v", engineError(ctx), answerTimeout)
	}
}

func engine(ctx context.Context) (string, error) {
	p, err := findEngine(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = p.Close() }() // read-only
	v, err := p.Client().ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return "", fmt.Errorf("%w: %w", engineError(ctx), err)
	}
	info, err := p.Client().Info(ctx, client.InfoOptions{})
	if err != nil {
		return "", fmt.Errorf("%w: %w", engineError(ctx), err)
	}
	engineInfo.Store(&info.Info)
	if err := job.Find(ctx, p.Client()); err != nil {
		return "", err
	}
	return fmt.Sprintf("Docker Engine %s, API %s", v.Version, v.APIVersion), nil
}

// finding keeps one findEngine from reading the variables while another sets them.
var finding sync.Mutex

// findEngine connects to the engine, and names it in the environment. A current context often
// outlives its engine. If it cannot be used, an engine at a usual socket serves, with a warning.
// An engine that a variable names has no substitute.
func findEngine(ctx context.Context) (*testcontainers.DockerProvider, error) {
	finding.Lock()
	defer finding.Unlock()
	chosen, unusable := engineVariables()
	if unusable != nil {
		unusable = fmt.Errorf("%w: %w", ErrNoEngine, unusable)
		if os.Getenv(envContext) != "" {
			return nil, unusable
		}
	}
	if err := cmp.Or(chosen.export(), pingNamed(ctx)); err != nil {
		return nil, err
	}
	p, err := newProvider()
	if err != nil {
		return nil, cmp.Or(unusable, err)
	}
	host := p.Client().DaemonHost()
	if unusable != nil {
		slog.Warn("using another engine than the docker command", "engine", host, "reason", unusable)
	}
	return p, variables{client.EnvOverrideHost: host, envContext: ""}.export()
}

// pingNamed checks the engine at DOCKER_HOST, if that is set. testcontainers would silently use
// another engine instead.
func pingNamed(ctx context.Context) error {
	host := os.Getenv(client.EnvOverrideHost)
	if host == "" {
		return nil
	}
	cli, err := client.New(client.FromEnv)
	if err != nil {
		return fmt.Errorf("%w at %s: %w", ErrNoEngine, host, err)
	}
	defer func() { _ = cli.Close() }() // read-only
	if err := checkListening(host); err != nil {
		return fmt.Errorf("%w at %s: %w", ErrNoEngine, host, err)
	}
	if _, err := cli.Ping(ctx, client.PingOptions{}); err != nil {
		return fmt.Errorf("%w at %s: %w", engineError(ctx), host, err)
	}
	return nil
}

// engineError tells a missing engine from one that did not answer in time.
func engineError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrSilentEngine
	}
	return ErrNoEngine
}

// New connects to the engine.
func New(ctx context.Context, opts Options) (*Backend, error) {
	if _, err := Engine(ctx); err != nil {
		return nil, err
	}
	p, err := newProvider()
	if err != nil {
		return nil, err
	}
	cli, ok := p.Client().(*testcontainers.DockerClient)
	if !ok {
		return nil, fmt.Errorf("connect to the engine: unexpected client %T", p.Client())
	}
	o, err := self()
	if err != nil {
		return nil, err
	}
	return &Backend{opts: opts, provider: p, cli: cli, owner: o, images: map[string]image{},
		publish: opts.Publish || runtime.GOOS != "linux"}, nil
}

// Name implements cluster.Backend.
func (b *Backend) Name() string { return Name }

// Capabilities implements cluster.Backend.
func (b *Backend) Capabilities() cluster.Capabilities {
	return host.NeedBinary(Missing(), b.opts.PowerFS)
}

// Close implements cluster.Backend.
func (b *Backend) Close() error {
	if err := b.cli.Close(); err != nil {
		return fmt.Errorf("disconnect from the engine: %w", err)
	}
	return nil
}

// API returns the connection to the engine.
func (b *Backend) API() *client.Client { return b.cli.Client }

// HostPath returns the source for a bind mount of a file. It differs from the path if this process runs
// in a container of the engine.
func (b *Backend) HostPath(path string) (string, error) { return job.Own().HostPath(path) }

// Images returns the IDs of the used images by name.
func (b *Backend) Images() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := map[string]string{}
	for _, i := range b.images {
		m[i.tag] = i.id
	}
	return m
}

// Reachable reports whether this host reaches a container's address. A refused connection proves it
// too.
func Reachable(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(addr, "1"))
	if err == nil {
		_ = c.Close() // a listener is as good an answer
		return true
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
