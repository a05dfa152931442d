package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
)

// This file runs etcd for the failover benchmark, as a reference for how fast another Raft system recovers. A system
// (failover.go) is a program to measure, and a raftCluster (failover_outage.go) is the interface through which the
// benchmark kills, freezes and writes to its three nodes.

// etcdSystem returns the etcd in PATH as a system to compare with. It runs with default settings and without TLS.
func etcdSystem(ctx context.Context) system {
	version, err := exec.CommandContext(ctx, "etcd", "--version").Output()
	if err != nil {
		return system{name: "etcd", unavailable: fmt.Sprintf("%v; Debian's package is etcd-server", err)}
	}
	return system{name: "etcd@v" + string(regexp.MustCompile(`\d\S*`).Find(version)), withCluster: withEtcd}
}

// etcd is a raftCluster of etcd child processes. Requests go through etcd's JSON gateway.
type etcd struct {
	dir            string
	clients, peers []loopback.Port
	running        [clusterSize]*exec.Cmd
	http           http.Client
}

// withEtcd starts a temporary etcd cluster, calls f with it, and removes the cluster.
func withEtcd(ctx context.Context, f func(raftCluster) error) (err error) {
	// Pdeathsig kills a child when the thread that started it exits, so keep this thread alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ports, err := loopback.ReserveAll(2 * clusterSize)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, loopback.ReleaseAll(ports)) }()
	e := &etcd{clients: ports[:clusterSize], peers: ports[clusterSize:], http: http.Client{Transport: &http.Transport{}}}
	if e.dir, err = os.MkdirTemp("", "bench-etcd-"); err != nil {
		return fmt.Errorf("create a folder for etcd: %w", err)
	}
	defer func() { err = errors.Join(err, e.close(ctx)) }()
	for node := range clusterSize {
		if err := e.start(ctx, node); err != nil {
			return err
		}
	}
	return f(e)
}

func (e *etcd) close(ctx context.Context) (err error) {
	for node, cmd := range e.running {
		if cmd != nil {
			err = errors.Join(err, e.signal(ctx, node, syscall.SIGKILL))
		}
	}
	return errors.Join(err, os.RemoveAll(e.dir))
}

func (e *etcd) logFile(node int) string { return filepath.Join(e.dir, fmt.Sprint(node, ".log")) }

func (e *etcd) start(_ context.Context, node int) error {
	var initialCluster []string
	for i, p := range e.peers {
		initialCluster = append(initialCluster, fmt.Sprintf("%d=http://%s", i, p.Addr))
	}
	log, err := os.Create(e.logFile(node))
	if err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	defer log.Close() //nolint:errcheck // only the child writes
	client, peer := "http://"+e.clients[node].Addr, "http://"+e.peers[node].Addr
	cmd := exec.Command("etcd", "--name", fmt.Sprint(node), "--initial-cluster", strings.Join(initialCluster, ","),
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--listen-client-urls", client, "--advertise-client-urls", client)
	cmd.Dir = e.dir
	cmd.Stderr = log
	cmd.Env = []string{} // an inherited ETCD_DATA_DIR could point to the user's real data
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	e.running[node] = cmd
	return nil
}

func (e *etcd) signal(_ context.Context, node int, sig syscall.Signal) error {
	cmd := e.running[node]
	if err := cmd.Process.Signal(sig); err != nil {
		return fmt.Errorf("signal etcd: %w", err)
	}
	switch sig {
	case syscall.SIGKILL:
		e.running[node] = nil
		_ = cmd.Wait() // the error only reports the kill
	case syscall.SIGSTOP:
		// Wait until the process has stopped. WNOWAIT leaves an exit status for cmd.Wait to collect.
		return unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
	}
	return nil
}

// waitHealthy retries a write through each node until it succeeds. A node responds only after it has applied the
// write itself, so a success shows that the node has caught up.
func (e *etcd) waitHealthy(ctx context.Context) error {
	return await.Each(clusterSize, func(node int) error {
		err := pace.Until(ctx, startTimeout, healthEvery, func(ctx context.Context) error { return e.write(ctx, node) })
		if err != nil {
			log, _ := os.ReadFile(e.logFile(node)) // best effort: the log only adds detail to the error
			log = bytes.TrimSpace(log)
			return fmt.Errorf("%w; its log ends with: %s", err, log[bytes.LastIndexByte(log, '\n')+1:])
		}
		return nil
	})
}

func (e *etcd) leader(ctx context.Context) (int, error) {
	for node := range clusterSize {
		status, err := e.call(ctx, node, "maintenance/status", "{}")
		if err != nil || status.Leader == status.Header.Member {
			return node, err
		}
	}
	return 0, errNoLeader
}

func (e *etcd) write(ctx context.Context, node int) error {
	encode := base64.StdEncoding.EncodeToString
	_, err := e.call(ctx, node, "kv/put",
		fmt.Sprintf(`{"key":%q,"value":%q}`, encode([]byte("bench")), encode(make([]byte, payloadBytes))))
	return err
}

type etcdResponse struct {
	Header struct {
		Member string `json:"member_id"`
	} `json:"header"`
	Leader string `json:"leader"`
}

// call posts a JSON request to a node's v3 API.
func (e *etcd) call(ctx context.Context, node int, method, body string) (response etcdResponse, err error) {
	url := "http://" + e.clients[node].Addr + "/v3/" + method
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return response, err
	}
	resp, err := e.http.Do(req)
	if err != nil {
		return response, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	if resp.StatusCode != http.StatusOK {
		return response, fmt.Errorf("post %s: %s", url, resp.Status)
	}
	err = json.NewDecoder(resp.Body).Decode(&response)
	return response, err
}
