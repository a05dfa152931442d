//go:build long

package backupmodel

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/internal/child"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// This file runs commands, and kills them or a node.

// A fault is what happens at a random point of a command.
type fault string

const (
	noFault     fault = "no-fault"
	killCommand fault = "kill-command"
	killNode    fault = "kill-node" // of membershipd; the node restarts after at most maxDowntime
)

var faults = []fault{noFault, killCommand, killNode}

const maxDowntime = 2 * time.Second

// A result describes one run of a command.
type result struct {
	period

	err    error // with the command's output; nil for exit code 0
	struck bool  // the fault happened before the command ended
}

// run runs membershipd once, with the fault f.
func (r *round) run(f fault, args ...string) result {
	var output bytes.Buffer
	cmd := exec.CommandContext(servertest.Context(r.t), r.dev.program, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+r.dir, "UNIBUS_SERVER="+r.dev.urls, "UNIBUS_NKEY_FILE="+r.dev.state.NkeyFile)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &output, &output, child.DiesWithParent()

	// The delay is a random fraction of the command's run time, so that it covers every step on any machine.
	var strike <-chan time.Time
	if f != noFault {
		strike = time.After(time.Duration(r.random.Float64() * float64(r.runTimes[r.operation.name])))
	}
	res := result{period: period{from: now()}}
	must(r.t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		res.err = cmd.Wait()
		res.to = now()
	}()
	select {
	case <-exited:
		if f != noFault {
			r.t.Logf("the command has ended before the %s", f)
		}
	case <-strike:
		res.struck = true
		r.t.Logf("%s after %v", f, time.Duration(now()-res.from).Round(time.Millisecond))
		r.inject(f, cmd.Process)
		<-exited
	}
	r.t.Logf("%s: %v after %v", args[0], cmd.ProcessState, time.Duration(res.to-res.from).Round(time.Millisecond))
	if res.err != nil {
		res.err = fmt.Errorf("membershipd %q: %w\n%s", args, res.err, &output)
	}
	return res
}

func (r *round) inject(f fault, command *os.Process) {
	if f == killCommand {
		_ = command.Kill() // the command may have just ended
		return
	}
	must(r.t, r.dev.killNode(r.random.IntN(clusterSize)))
	await.Sleep(r.t.Context(), time.Duration(r.random.Int64N(int64(maxDowntime))))
	must(r.t, r.dev.restartNodes())
}

// runWithFault runs the round's command with the round's fault. If the fault makes the command fail, runWithFault
// reruns the command, as the manual tells an operator to do.
func (r *round) runWithFault(args ...string) result {
	res := r.run(r.fault, args...)
	if res.struck && res.err != nil {
		return r.run(noFault, args...)
	}
	if !res.struck {
		r.runTimes[r.operation.name] = time.Duration(res.to - res.from)
	}
	return res
}
