//go:build long

package backupmodel

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/child"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// This file starts the two clusters, each of which has three nodes.

const clusterSize = 3

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// retry calls try until it succeeds. The test's own requests need this, because an election can happen at any time.
func retry(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Logf("%s: %v", what, err)
		}
	}()
	servertest.RetryUntil(t, what, func(ctx context.Context) bool {
		err = try(ctx)
		return err == nil
	})
}

// A cluster is what a client needs to connect to membershipd or to plain nats-server.
type cluster struct {
	urls  string      // comma separated
	login nats.Option // nil for plain nats-server
}

func (c cluster) isPlain() bool { return c.login == nil }

func (c cluster) connect(t *testing.T) jetstream.JetStream {
	t.Helper()
	nc, err := servertest.Dial(c.urls, c.login, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	must(t, err)
	t.Cleanup(nc.Close)
	return servertest.JetStream(t, nc, jetstream.WithPublishAsyncTimeout(requestTimeout))
}

func startPlainCluster(t *testing.T) cluster {
	var urls []string
	for _, options := range servertest.Cluster(t, clusterSize, "") {
		options.NoLog = true
		urls = append(urls, servertest.Start(t, options).ClientURL())
	}
	return cluster{urls: strings.Join(urls, ",")}
}

// A devCluster is a running "membershipd dev --json".
type devCluster struct {
	cluster

	program string
	process *os.Process
	events  *json.Decoder
	state   devEvent // the latest
}

type devEvent struct {
	Event    string
	Why      string
	NkeyFile string `json:"nkey_file"`
	Nodes    []struct {
		PID int // 0 if the node is not running
		URL string
	}
}

func startDevCluster(t *testing.T, program string) *devCluster {
	cmd := exec.CommandContext(t.Context(), program, "dev", "--json")
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	cmd.SysProcAttr = child.DiesWithParent()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // reports only that the context was canceled

	d := &devCluster{program: program, process: cmd.Process, events: json.NewDecoder(out)}
	must(t, d.await("ready"))
	var urls []string
	for _, n := range d.state.Nodes {
		urls = append(urls, n.URL)
	}
	d.urls = strings.Join(urls, ",")
	d.login, err = nats.NkeyOptionFromSeed(d.state.NkeyFile)
	must(t, err)
	return d
}

// await reads the next event other than "waiting", and returns an error unless it is the wanted one.
func (d *devCluster) await(event string) error {
	defer time.AfterFunc(servertest.WaitTimeout, func() { _ = d.process.Kill() }).Stop()
	for {
		var next devEvent
		if err := d.events.Decode(&next); err != nil {
			return errors.Join(fmt.Errorf("the cluster did not report %q: %s", event, d.state.Why), err)
		}
		d.state = next
		if d.state.Event == event {
			return nil
		}
		if d.state.Event != "waiting" {
			return fmt.Errorf("the cluster reported %q instead of %q: %s", d.state.Event, event, d.state.Why)
		}
	}
}

// signalNode returns an error if the node is not running.
func (d *devCluster) signalNode(i int, signal syscall.Signal) error {
	pid := d.state.Nodes[i].PID
	if pid == 0 || syscall.Kill(pid, signal) != nil {
		return fmt.Errorf("node %d has exited", i+1)
	}
	return nil
}

func (d *devCluster) killNode(i int) error {
	if err := d.signalNode(i, syscall.SIGKILL); err != nil {
		return err
	}
	return d.await("exited")
}

// restartNodes starts the nodes that were killed, and waits until all nodes are ready.
func (d *devCluster) restartNodes() error {
	if err := d.process.Signal(syscall.SIGUSR1); err != nil {
		return err
	}
	return d.await("restored")
}
