package main

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"github.com/unibus/unibus/sut/membershipd/repair"
)

// restartToRepair replaces the process by a new one if the node has stopped for a damaged store. That
// needs no supervisor. Otherwise it returns the node's error.
func restartToRepair(ctx context.Context, log *slog.Logger, stopped error) error {
	if !errors.Is(stopped, repair.ErrDamaged) || ctx.Err() != nil {
		return stopped
	}
	log.Warn("this node restarts", "why", stopped)
	program, err := os.Executable()
	if err == nil {
		err = execute(program, os.Args, os.Environ())
	}
	return errors.Join(stopped, err)
}
