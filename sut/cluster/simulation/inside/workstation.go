package inside

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// Exec implements cluster.Workstation, for one command at a time.
func (c *machines) Exec(ctx context.Context, b cluster.Build, args []string, output io.Writer) (int, error) {
	exit, err := c.workstation.exec(ctx, control.StartParams{Program: b.Path, Args: args}, output)
	if err != nil {
		return -1, fmt.Errorf("run %s on the simulated workstation: %w", b, err)
	}
	return exit, nil
}

func (m machine) exec(ctx context.Context, p control.StartParams, output io.Writer) (int, error) {
	log, err := os.OpenFile(m.path(LogFile), os.O_CREATE|os.O_RDWR, secretMode)
	if err != nil {
		return -1, err
	}
	defer func() { _ = log.Close() }() // nothing was written
	if _, err := log.Seek(0, io.SeekEnd); err != nil {
		return -1, err
	}
	if _, err := control.Start.Call(ctx, m, p); err != nil {
		return -1, err
	}
	var s cluster.State
	ended := await.Until(ctx, exitPoll, func() bool {
		if s, err = control.State.Call(ctx, m, agent.None{}); err == nil {
			_, err = io.Copy(output, log)
		}
		return err != nil || !s.Running
	})
	if !ended {
		_, err = control.Signal.Call(ctx, m, syscall.SIGKILL)
		return -1, errors.Join(ctx.Err(), err)
	}
	return s.ExitCode, err
}
