//go:build linux

package faultd_test

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// told is a process that prints its clocks.
type told struct {
	cmd   *exec.Cmd
	lines *bufio.Scanner
	right time.Duration // the offset between its clocks before the fault
	first time.Duration // the first monotonic reading
}

func tellTime(t *testing.T, name string, env ...string) *told {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	link := t.TempDir() + "/" + name
	if err := os.Symlink(self, link); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(link)
	cmd.Env = append(append(os.Environ(), roleEnv+"="+roleClock), env...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	p := &told{cmd: cmd, lines: bufio.NewScanner(out)}
	p.right, p.first = p.next(t)
	return p
}

// next returns how far the process's clock is ahead, measured by its monotonic clock, and that
// clock.
func (p *told) next(t *testing.T) (ahead, monotonic time.Duration) {
	t.Helper()
	if !p.lines.Scan() {
		t.Fatalf("the process is gone: %v", p.lines.Err())
	}
	var fields [2]time.Duration
	for i, f := range strings.Fields(p.lines.Text()) {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		fields[i] = time.Duration(n)
	}
	return fields[0] - fields[1] - p.right, fields[1]
}
