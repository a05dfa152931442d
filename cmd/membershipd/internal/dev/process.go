package dev

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/durable"
)

// stopGrace is TimeoutStopSec of the systemd unit. A node whose stop stalls gives up sooner by itself.
const stopGrace = 90 * time.Second

type exit struct {
	node *Node
	why  string
}

// startNodes starts those that do not run.
func (c *cluster) startNodes() error {
	for i, n := range c.nodes {
		if n.runs() {
			continue
		}
		if err := c.start(&c.nodes[i]); err != nil {
			return fmt.Errorf("start %s: %w", n.Name, err)
		}
	}
	return nil
}

func (c *cluster) start(n *Node) error {
	log, err := os.OpenFile(n.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, durable.FileMode)
	if err != nil {
		return err
	}
	defer log.Close() //nolint:errcheck // only the child writes
	cmd := exec.Command(c.cfg.Program, n.args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, childAttributes()
	// The shell may have the settings of a real node.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, membershipd.EnvPrefix) })
	cmd.Env = append(cmd.Env, "TMPDIR="+c.dir.path) // a killed node leaves nothing elsewhere
	if err := cmd.Start(); err != nil {
		return err
	}
	n.process, n.PID = cmd.Process, cmd.Process.Pid
	go func() {
		_ = cmd.Wait() // the state tells
		why := cmd.ProcessState.String()
		if cmd.ProcessState.ExitCode() > 0 {
			why += ": " + lastLine(n.Log)
		}
		c.exits <- exit{n, why}
	}()
	return nil
}

// lastLine returns the error with which a node has ended.
func lastLine(log string) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

// stopNodes returns when no node runs. Only data that stay are worth an orderly stop.
func (c *cluster) stopNodes() {
	grace := time.Duration(0)
	if !c.dir.temporary {
		grace = stopGrace
		c.signalNodes(syscall.SIGTERM)
	}
	for overdue := time.After(grace); slices.ContainsFunc(c.nodes, Node.runs); {
		select {
		case e := <-c.exits:
			e.node.forgetProcess()
		case <-overdue:
			c.signalNodes(os.Kill)
		}
	}
}

func (c *cluster) signalNodes(s os.Signal) {
	for _, n := range c.nodes {
		if n.runs() {
			_ = n.process.Signal(s) // it may have just ended
		}
	}
}

func (n Node) runs() bool { return n.process != nil }

func (n *Node) forgetProcess() { n.process, n.PID = nil, 0 }
