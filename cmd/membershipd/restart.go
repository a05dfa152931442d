package main

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// restartToRepair replaces the process by a new one if the node has stopped for a damaged store or a full
// disk. That needs no supervisor. Otherwise it returns the node's error.
func restartToRepair(ctx context.Context, log *slog.Logger, stopped error) error {
	startHelps := errors.Is(stopped, repair.ErrDamaged) || errors.Is(stopped, membershipd.ErrDiskFull)
	if !startHelps || ctx.Err() != nil {
		return stopped
	}
	log.Warn("this node restarts", "why", stopped)
	program, err := os.Executable()
	if err == nil {
		err = execute(program, os.Args, os.Environ())
	}
	return errors.Join(stopped, err)
}
