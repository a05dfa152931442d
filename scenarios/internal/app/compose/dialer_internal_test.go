package compose

import (
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestDialerIsKnownByItsProcess(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	shell := exec.Command("bash", "-c", "cat </dev/tcp/$0; true", strings.ReplaceAll(l.Addr().String(), ":", "/"))
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = conn.Close(), shell.Wait() }()
	pids, want := new(Project).Dialer(t.Context(), conn), []int{shell.Process.Pid, os.Getpid()}
	if len(pids) < 3 || !slices.Equal(pids[1:3], want) {
		t.Errorf("got %v, want cat and then %v", pids, want)
	}
}
