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

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd"
)

// stopGrace is how long the nodes may take to stop before they are killed. It matches TimeoutStopSec in the
// systemd unit. A node whose shutdown stalls exits by itself before then.
const stopGrace = 90 * time.Second

// exit reports that a node's process has exited.
type exit struct {
	node *Node
	why  string
}

// startNodes starts the nodes that are not running.
func (c *cluster) startNodes() error {
	for i, n := range c.nodes {
		if n.running() {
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
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = childAttributes()
	// Drop the UNIBUS_ variables, which may hold the settings of a production node.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, membershipd.EnvPrefix) })
	cmd.Env = append(cmd.Env, "TMPDIR="+c.dir.path) // so that a killed node leaves no files elsewhere
	if err := cmd.Start(); err != nil {
		return err
	}
	n.process, n.PID = cmd.Process, cmd.Process.Pid
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		why := cmd.ProcessState.String()
		if cmd.ProcessState.ExitCode() > 0 {
			why += ": " + lastLine(n.Log)
		}
		c.exits <- exit{n, why}
	}()
	return nil
}

// lastLine returns the last line of a log file. For a node that failed, this is its error message.
func lastLine(log string) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

// stopNodes stops all nodes and waits for them to exit. If the directory is temporary, it kills them at once,
// since their data is about to be removed.
func (c *cluster) stopNodes() {
	grace := time.Duration(0)
	if !c.dir.temporary {
		grace = stopGrace
		c.signalNodes(syscall.SIGTERM)
	}
	overdue := time.After(grace)
	for slices.ContainsFunc(c.nodes, Node.running) {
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
		if n.running() {
			_ = n.process.Signal(s) // it may have just ended
		}
	}
}

func (n Node) running() bool { return n.process != nil }

func (n *Node) forgetProcess() { n.process, n.PID = nil, 0 }
