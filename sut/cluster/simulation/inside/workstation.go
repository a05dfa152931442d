package inside

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// The binaries of a simulated cluster cannot run as child processes of the harness. This file runs administrative
// commands on a separate simulated machine, the workstation, instead.

// Exec implements cluster.Workstation. Only one command can run at a time.
func (c *machines) Exec(ctx context.Context, b cluster.Build, args []string, output io.Writer) (int, error) {
	exit, err := c.workstation.exec(ctx, control.StartParams{Program: b.Path, Args: args}, output)
	if err != nil {
		return -1, fmt.Errorf("run %s on the simulated workstation: %w", b, err)
	}
	return exit, nil
}

// exec runs a program on the machine and returns its exit code. While it polls for the exit, it copies whatever
// the program appends to the machine's log file to output.
func (m machine) exec(ctx context.Context, params control.StartParams, output io.Writer) (int, error) {
	log, err := os.OpenFile(m.path(LogFile), os.O_CREATE|os.O_RDWR, secretMode)
	if err != nil {
		return -1, err
	}
	defer func() { _ = log.Close() }() // nothing was written
	// Skip the output of earlier commands, which share the log file.
	if _, err := log.Seek(0, io.SeekEnd); err != nil {
		return -1, err
	}
	if _, err := control.Start.Call(ctx, m, params); err != nil {
		return -1, err
	}
	var state cluster.State
	ended := await.Until(ctx, exitPoll, func() bool {
		if state, err = control.State.Call(ctx, m, agent.None{}); err == nil {
			_, err = io.Copy(output, log)
		}
		return err != nil || !state.Running
	})
	if !ended { // ctx is done
		_, err = control.Signal.Call(ctx, m, syscall.SIGKILL)
		return -1, errors.Join(ctx.Err(), err)
	}
	return state.ExitCode, err
}
