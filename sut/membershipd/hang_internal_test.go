//go:build long

package membershipd

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// hang blocks every use of a file, like a hanging disk, until answer is called.
func hang(t *testing.T, path string) (answer func()) {
	t.Helper()
	fifo := path + ".fifo"
	if err := syscall.Mkfifo(fifo, durable.FileMode); err != nil { // opening it waits for a reader
		t.Fatal(err)
	}
	if err := os.Rename(fifo, path); err != nil {
		t.Fatal(err)
	}
	answer = func() {
		if f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
			t.Cleanup(func() { _ = f.Close() })
		}
	}
	t.Cleanup(answer)
	return answer
}

// journal returns the file to which a node writes changes of users.
func (c *inProcess) journal(i int) string {
	c.t.Helper()
	all, err := filepath.Glob(filepath.Join(c.confs[i].accessDir(), "journal.*"))
	if err != nil || len(all) != 1 {
		c.t.Fatalf("the journals: %v, %v", all, err)
	}
	return all[0]
}

// TestDiskThatHangs: a node with a hanging disk still disconnects revoked users and answers
// requests. It does not report changes as stored, is not healthy, and stops.
func TestDiskThatHangs(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	admin := c.api(c.admin, 0)
	users := map[string]nkeys.KeyPair{}
	for _, name := range []string{"first", "second", "third"} {
		users[name] = c.add(t, admin, name, access.RoleMember)
	}
	c.stop(1) // the next process opens its journal with the next change
	d, err := newTestNode(c.confs[1])
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- d.Run(t.Context()) }()
	c.nodes[1] = d
	t.Cleanup(func() { c.nodes[1] = nil })
	c.ready(0, 1, 2)
	journalAnswers := hang(t, c.journal(1))

	// the second change comes while the first one waits for the disk
	for _, name := range []string{"first", "second"} {
		nc, err := c.login(users[name], 1)
		if err != nil {
			t.Fatal(err)
		}
		ch, err := admin.DisableUser(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(ch.Pending, "n2") || slices.Contains(ch.Applied, "n2") {
			t.Errorf("%s is disabled, and n2 has it on disk: %+v", name, ch)
		}
		closed(t, nc)
		if _, err := c.login(users[name], 1); err == nil {
			t.Errorf("%s gets in again", name)
		}
	}
	if _, err := c.login(users["third"], 1); err != nil {
		t.Errorf("a user who may: %v", err)
	}
	web := http.Client{Timeout: servertest.WaitTimeout}
	for _, path := range []string{"/livez", "/statusz", "/metrics"} {
		resp, err := web.Get("http://" + c.confs[1].HTTPListen + path) //nolint:noctx // has a timeout
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s, %v", path, resp.Status, err)
		}
	}
	if s, err := c.api(c.admin, 1).Status(t.Context()); err != nil || s.Node != "n2" || !s.Access.Loaded {
		t.Errorf("the status: %+v, %v", s.Node, err)
	}

	hang(t, filepath.Join(d.cfg.DataDir, diskprobe.File))
	untilTrue(t, "it says that its disk does not answer", func() bool {
		return strings.Contains(strings.Join(d.evaluator.View().Reasons, "\n"),
			"nothing was synced in the data directory for")
	})
	d.store.disk.GiveUp()
	select {
	case err := <-ended:
		if !errors.Is(err, ErrDiskLost) {
			t.Errorf("it ended: %v", err)
		}
	case <-time.After(servertest.WaitTimeout):
		t.Fatal("it does not end")
	}
	if _, err := claimDataDir(c.confs[1]); err == nil {
		t.Error("the data directory is free while a write is under way")
	}
	journalAnswers()
	untilTrue(t, "the data directory is free", func() bool {
		release, err := claimDataDir(c.confs[1])
		return err == nil && release() == nil
	})
}

// TestStopWhileTheDiskHangs: SIGTERM works although the disk hangs.
func TestStopWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	admin := c.api(c.admin, 0)
	c.add(t, admin, "user", access.RoleMember)
	c.stop(1)
	c.start(1)
	c.ready(0, 1, 2)
	hang(t, c.journal(1))
	if ch, err := admin.DisableUser(t.Context(), "user"); err != nil || !slices.Contains(ch.Pending, "n2") {
		t.Fatalf("%+v, %v", ch, err)
	}
	c.stop(1)
}
