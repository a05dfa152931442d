//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/cmd/membershipd/internal/dev"
	"github.com/unibus/unibus/sut/base/await"
)

// patience bounds the wait for anything that must happen, also on a starved machine.
const patience = 2 * time.Minute

// TestMain lets the test binary be the program, since "dev" starts its own executable.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		main()
	}
	m.Run()
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if !await.Until(ctx, 20*time.Millisecond, ok) {
		t.Fatalf("it does not come true that %s", what)
	}
}

// starter is a process of "membershipd dev --json".
type starter struct {
	t      *testing.T
	cmd    *exec.Cmd
	temp   string // its TMPDIR
	events *json.Decoder
}

// devLine is an event or an error.
type devLine struct {
	dev.Event
	Error struct{ Message string }
}

func startDev(t *testing.T, args ...string) *starter {
	t.Helper()
	program, err := os.Executable()
	noError(t, err)
	s := &starter{t: t, temp: t.TempDir()}
	s.cmd = exec.CommandContext(t.Context(), program, append([]string{"dev", "--json"}, args...)...)
	s.cmd.Cancel, s.cmd.WaitDelay = func() error { return s.cmd.Process.Signal(syscall.SIGTERM) }, patience
	s.cmd.Env = append(os.Environ(), "TMPDIR="+s.temp, "UNIBUS_TLS_CERT=/nowhere", "UNIBUS_MISSPELT=1")
	out, err := s.cmd.StdoutPipe()
	noError(t, errors.Join(err, s.cmd.Start()))
	t.Cleanup(func() { _ = s.cmd.Wait() }) // the test may have waited
	s.events = json.NewDecoder(out)
	return s
}

// next skips the events of a slow start. An error has the kind "".
func (s *starter) next(want dev.Kind) devLine {
	s.t.Helper()
	defer time.AfterFunc(patience, func() { _ = s.cmd.Process.Kill() }).Stop()
	for {
		var line devLine
		noError(s.t, s.events.Decode(&line))
		if line.Kind == want {
			return line
		}
		if s.t.Logf("%+v", line); line.Kind != dev.Waiting {
			s.t.Fatalf("want the event %q", want)
		}
	}
}

// ends wants an exit code, and no temporary directory.
func (s *starter) ends(code int) {
	s.t.Helper()
	defer time.AfterFunc(patience, func() { _ = s.cmd.Process.Kill() }).Stop()
	if err := s.cmd.Wait(); s.cmd.ProcessState.ExitCode() != code {
		s.t.Errorf("want the exit code %d: %v", code, err)
	}
	if left, err := os.ReadDir(s.temp); len(left) > 0 || err != nil {
		s.t.Errorf("it has left %v: %v", left, err)
	}
}

func (s *starter) fails(why string) {
	s.t.Helper()
	if got := s.next("").Error.Message; !strings.Contains(got, why) {
		s.t.Errorf("got %q, want %q", got, why)
	}
	s.ends(exitFailed)
}

// ask sends a request to JetStream as the administrator, until the answer has a text. A starved cluster may be in an
// election at any time.
func ask(t *testing.T, e devLine, subject, body, want string) {
	t.Helper()
	login, err := nats.NkeyOptionFromSeed(e.NkeyFile)
	noError(t, err)
	nc, err := nats.Connect(e.Nodes[1].URL, login, nats.Timeout(patience))
	noError(t, err)
	defer nc.Close()
	eventually(t, subject+" answers "+want, func() bool {
		m, err := nc.Request(subject, []byte(body), requestTimeout)
		return err == nil && strings.Contains(string(m.Data), want)
	})
}

func logsOf(t *testing.T, e devLine) (all string) {
	t.Helper()
	for _, n := range e.Nodes {
		log, err := os.ReadFile(n.Log)
		noError(t, err)
		all += string(log)
	}
	return all
}

// stalled matches what nodes rightly log if the machine holds one of them up for seconds.
var stalled = regexp.MustCompile(`Stale Connection|Authentication Timeout|i/o timeout|\(attempt 30\)`)

func wantCleanLogs(t *testing.T, e devLine) {
	t.Helper()
	if logs := logsOf(t, e); stalled.MatchString(logs) {
		t.Logf("the machine has stalled, so this was no clean start: %s", stalled.FindString(logs))
	} else if strings.Contains(logs, "level=ERROR") {
		t.Errorf("a clean start has logged an error:\n%s", logs)
	}
}

func TestDevKeepsAMessage(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "bus")
	s := startDev(t, "--data-dir", dir)
	e := s.next(dev.Ready)
	wantCleanLogs(t, e)
	ask(t, e, "$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3}`, `"created"`)
	startDev(t, "--data-dir", dir).fails("another")

	noError(t, syscall.Kill(e.Nodes[0].PID, syscall.SIGKILL))
	if got := s.next(dev.Exited); got.Node != "n1" || got.Nodes[0].PID != 0 {
		t.Errorf("got %+v", got)
	}
	eventually(t, "the lost node is an error", func() bool { return strings.Contains(logsOf(t, e), "level=ERROR") })
	ask(t, e, "S", "hello", `{"stream":"S"`)
	noError(t, syscall.Kill(e.PID, syscall.SIGUSR1))
	e = s.next(dev.Restored)

	noError(t, errors.Join(syscall.Kill(e.PID, syscall.SIGINT), syscall.Kill(e.PID, syscall.SIGTERM)))
	s.next(dev.Stopped)
	s.ends(exitOK)
	for _, n := range e.Nodes {
		if syscall.Kill(n.PID, 0) == nil {
			t.Errorf("%s still runs", n.Name)
		}
		noError(t, os.Remove(n.Log))
	}

	e = startDev(t, "--data-dir", dir).next(dev.Ready)
	wantCleanLogs(t, e)
	ask(t, e, "$JS.API.STREAM.MSG.GET.S", `{"seq":1}`, `"aGVsbG8="`)
	if runtime.GOOS == "linux" {
		noError(t, syscall.Kill(e.PID, syscall.SIGKILL))
		for _, n := range e.Nodes {
			eventually(t, n.Name+" dies with its starter", func() bool {
				args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.PID)) // empty for a zombie
				return len(args) == 0
			})
		}
	}
}

func TestDevCleansUpDuringTheStart(t *testing.T) {
	t.Parallel()
	s := startDev(t)
	eventually(t, "a node starts", func() bool {
		logs, _ := filepath.Glob(filepath.Join(s.temp, "*", "n1.log"))
		return len(logs) > 0
	})
	noError(t, s.cmd.Process.Signal(syscall.SIGTERM))
	s.ends(exitOK)
}

func TestDevSaysWhyItCannotStart(t *testing.T) {
	t.Parallel()
	taken, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	defer taken.Close() //nolint:errcheck // unused
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	startDev(t, "--port", port).fails("choose another --port")

	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, "n2"), nil, 0o600))
	startDev(t, "--data-dir", dir).fails("name a new or empty directory")
	if files, err := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("the foreign directory has %v: %v", files, err)
	}
	noError(t, os.WriteFile(filepath.Join(dir, "membershipd-dev.lock"), nil, 0o600))
	startDev(t, "--data-dir", dir).fails("n2 ended during the start: exit status 1: membershipd: ")
}

func TestShellReadsTheLoginOfDev(t *testing.T) {
	t.Parallel()
	e := dev.Event{Kind: dev.Ready, NkeyFile: `/it's a "$dir"/{n1}*`, Nodes: []dev.Node{{URL: "a"}, {URL: "b"}}}
	script := "UNIBUS_CA=other\n"
	for line := range strings.Lines(devText(e, "", environment{"UNIBUS_CA": "other"}.get)) {
		if strings.HasPrefix(line, "  export ") || strings.HasPrefix(line, "  unset ") {
			script += line
		}
	}
	got, err := exec.Command("sh", "-c", script+`printf %s "$UNIBUS_CA$UNIBUS_SERVER $UNIBUS_NKEY_FILE"`).Output()
	if want := "a,b " + e.NkeyFile; string(got) != want {
		t.Errorf("got %q, want %q: %v", got, want, err)
	}
}
