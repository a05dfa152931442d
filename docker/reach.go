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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// publishBound is how long an engine in a virtual machine may take to forward a published port.
const publishBound = 5 * time.Second

var errOutOfReach = errors.New("cannot reach the engine's containers, by address or by a port on its loopback " +
	"interface; run chaos on the engine's host, or in a container of that engine that has its socket and a network")

// probed has the result of the probe for each address of an engine.
var probed = struct {
	sync.Mutex
	reached map[string]bool
}{reached: map[string]bool{}}

// outOfReach reports whether this process certainly cannot connect to containers. It leaves a failure of
// the probe itself, such as a full disk, to the first cluster.
func (b *Backend) outOfReach(ctx context.Context) bool {
	if b.onEnginesHost(ctx) {
		return false
	}
	probed.Lock()
	defer probed.Unlock()
	if reached, known := probed.reached[b.cli.DaemonHost()]; known {
		return !reached
	}
	reached, err := b.probe(ctx)
	if err != nil {
		return false
	}
	probed.reached[b.cli.DaemonHost()] = reached
	return !reached
}

// onEnginesHost recognizes the usual set-ups, which need no probe.
func (b *Backend) onEnginesHost(ctx context.Context) bool {
	if runtime.GOOS != "linux" {
		return strings.HasPrefix(b.cli.DaemonHost(), "unix://")
	}
	if name, _ := os.Hostname(); name != lastInfo.Load().Name {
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

// probe starts a pause container as a cluster does, and reports whether its greeting arrives here.
func (b *Backend) probe(ctx context.Context) (ok bool, err error) {
	greeting := "reach-" + strings.ToLower(rand.Text()[:10])
	c := &dockerCluster{b: b, spec: cluster.Spec{RunID: greeting, Name: "probe"}}
	p := &pod{c: c, id: "probe", volume: "unibus-" + greeting, publish: !job.Own().Joins}
	c.pods = []*pod{p}
	defer func() { err = errors.Join(err, c.Close(ctx), ctx.Err()) }()
	if err := p.startGreeter(ctx, greeting); err != nil {
		return false, err
	}
	if runtime.GOOS == "linux" && greets(ctx, net.JoinHostPort(p.addr, strconv.Itoa(portClient)), greeting) {
		return true, nil
	}
	limited, cancel := context.WithTimeout(ctx, publishBound)
	defer cancel()
	endpoint := strings.TrimPrefix(p.endpoints.Client, "nats://")
	return await.Until(limited, exitPoll, func() bool { return greets(limited, endpoint, greeting) }), nil
}

// startGreeter returns when the container listens, so that a slow start is not taken for a missing route.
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
	_, err = io.CopyN(io.Discard, log, 1)
	return errors.Join(err, log.Close())
}

func greets(ctx context.Context, address, greeting string) bool {
	conn, err := (&net.Dialer{Timeout: reachTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()                    // read-only
	_ = conn.SetReadDeadline(time.Now().Add(reachTimeout)) // the read fails too
	said, _ := io.ReadAll(io.LimitReader(conn, int64(len(greeting))))
	return string(said) == greeting
}
