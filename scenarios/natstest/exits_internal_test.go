//go:build unix

package natstest

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// complainer keeps what a test would fail with.
type complainer struct {
	testing.TB
	said *string
}

func (c complainer) Error(args ...any) { *c.said += fmt.Sprint(args...) }

func TestServerThatCrashesFailsTheTest(t *testing.T) {
	var said string
	t.Run("a user's test", func(t *testing.T) {
		c := Start(complainer{t, &said}, Options{Nodes: 1})
		n := c.cluster.Nodes()[0]
		s, err := n.State(t.Context())
		if err != nil || !s.Running {
			t.Fatalf("the server is %+v (%v)", s, err)
		}
		// Go's runtime ends on SIGQUIT as it does on a panic. The restart must not hide that.
		if err := errors.Join(syscall.Kill(s.PID, syscall.SIGQUIT), n.WaitExit(t.Context()),
			n.Start(t.Context())); err != nil {
			t.Fatal(err)
		}
	})
	if !strings.Contains(said, `"SIGQUIT: quit" in `) || !strings.Contains(said, "n1 ended") {
		t.Errorf("the test fails with %q", said)
	}
}
