package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file checks whether the harness can connect to the engine's containers at all. It may not be able to if,
// for example, the engine runs on another machine. Unless the harness evidently runs on the engine's host, it
// starts a probe container that sends a random greeting, and tries to read that greeting. A successful connection
// would not be enough, because an unrelated service may listen at the same address.
//
// The probe is a pod, one node's set of containers, with only its pause container: the container that normally just
// holds the node's network namespace. If the harness itself runs in a container and joins the cluster's network
// (JoinsNetwork), the pod publishes no port.

// portForwardTimeout is how long an engine in a virtual machine may take to forward a published port.
const portForwardTimeout = 5 * time.Second

var errOutOfReach = errors.New("cannot reach the engine's containers, by address or by a port on its loopback " +
	"interface; run chaos on the engine's host, or in a container of that engine that has its socket and a network")

// probeResults caches whether the probe reached its container, by engine address.
var probeResults = struct {
	sync.Mutex
	reached map[string]bool
}{reached: map[string]bool{}}

// containersUnreachable reports whether this process certainly cannot connect to the engine's containers. If the
// probe itself fails, for example on a full disk, it returns false and leaves the error for the creation of the
// first cluster to report.
func (b *Backend) containersUnreachable(ctx context.Context) bool {
	if b.onEnginesHost(ctx) {
		return false
	}
	probeResults.Lock()
	defer probeResults.Unlock()
	if reached, known := probeResults.reached[b.cli.DaemonHost()]; known {
		return !reached
	}
	reached, err := b.probe(ctx)
	if err != nil {
		return false
	}
	probeResults.reached[b.cli.DaemonHost()] = reached
	return !reached
}

// onEnginesHost recognizes the common setups that need no probe. On Linux, the engine must have this host's name,
// and its default bridge must be a local interface. On other systems, the engine must be behind a Unix socket.
func (b *Backend) onEnginesHost(ctx context.Context) bool {
	if runtime.GOOS != "linux" {
		return strings.HasPrefix(b.cli.DaemonHost(), "unix://")
	}
	if name, _ := os.Hostname(); name != engineInfo.Load().Name {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	bridge, err := b.cli.NetworkInspect(ctx, "bridge", client.NetworkInspectOptions{})
	if err == nil {
		_, err = net.InterfaceByName(bridge.Network.Options["com.docker.network.bridge.name"])
	}
	return err == nil
}

// probe starts a pause container in the same way as a cluster does, and reports whether the container's greeting
// arrives, either from the container's IP address or from the node's client endpoint, which is normally a
// published port.
func (b *Backend) probe(ctx context.Context) (ok bool, err error) {
	greeting := "reach-" + strings.ToLower(rand.Text()[:10])
	c := &dockerCluster{b: b, spec: cluster.Spec{RunID: greeting, Name: "probe"}}
	p := &pod{c: c, id: "probe", volume: "unibus-" + greeting, publish: !job.Own().JoinsNetwork}
	c.pods = []*pod{p}
	defer func() { err = errors.Join(err, c.Close(ctx), ctx.Err()) }()
	if err := p.startGreeter(ctx, greeting); err != nil {
		return false, err
	}
	if runtime.GOOS == "linux" && receivesGreeting(ctx, net.JoinHostPort(p.addr, strconv.Itoa(portClient)), greeting) {
		return true, nil
	}
	limited, cancel := context.WithTimeout(ctx, portForwardTimeout)
	defer cancel()
	endpoint := strings.TrimPrefix(p.endpoints.Client, "nats://")
	return await.Until(limited, exitPoll, func() bool { return receivesGreeting(limited, endpoint, greeting) }), nil
}

// startGreeter starts a pause container that sends greeting to every client. It waits until the container listens,
// so that a slow start is not mistaken for a missing route.
func (p *pod) startGreeter(ctx context.Context, greeting string) (err error) {
	b := p.c.b
	if b.opts.Pause, err = program.Pause(ctx, program.Options{}); err != nil {
		return err
	}
	if p.images.pause, err = b.image(ctx, b.opts.Pause); err != nil {
		return err
	}
	if err := p.c.makeNetwork(ctx, p.volume); err != nil {
		return err
	}
	if err := p.startPause(ctx, "greet", strconv.Itoa(portClient), greeting); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, createBound)
	defer cancel()
	log, err := b.cli.ContainerLogs(ctx, p.pauseID, client.ContainerLogsOptions{ShowStderr: true, Follow: true})
	if err != nil {
		return err
	}
	// The container writes its first log line once it listens.
	_, err = io.CopyN(io.Discard, log, 1)
	return errors.Join(err, log.Close())
}

// receivesGreeting reports whether the server at address sends greeting.
func receivesGreeting(ctx context.Context, address, greeting string) bool {
	conn, err := (&net.Dialer{Timeout: reachTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()                    // read-only
	_ = conn.SetReadDeadline(time.Now().Add(reachTimeout)) // if this fails, so does the read
	received, _ := io.ReadAll(io.LimitReader(conn, int64(len(greeting))))
	return string(received) == greeting
}
