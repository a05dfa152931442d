package process

import (
	"net"
	"os/exec"
	"testing"
)

func TestFailedProcessNamesATakenPort(t *testing.T) {
	p, err := reserve()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.release() }()
	takenAtExit := func() string {
		c := &child{cmd: exec.CommandContext(t.Context(), "false"), done: make(chan struct{})}
		if err := c.cmd.Start(); err != nil {
			t.Fatal(err)
		}
		c.reap("", &p)
		return c.ended().TakenPort
	}
	if got := takenAtExit(); got != "" {
		t.Errorf("%s counts as taken, but it is only reserved", got)
	}
	l, err := net.Listen("tcp4", p.monitor.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	if got := takenAtExit(); got != p.monitor.Addr {
		t.Errorf("the taken port is %q, want %s", got, p.monitor.Addr)
	}
}
