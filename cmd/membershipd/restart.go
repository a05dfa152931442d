package main

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// restartToRepair re-executes the process if the node stopped because of a damaged store or a full disk, so that
// recovery does not depend on a supervisor. It returns stopErr, the error that stopped the node, if there was
// another cause, ctx is done, or the process could not be replaced.
func restartToRepair(ctx context.Context, log *slog.Logger, stopErr error) error {
	restartHelps := errors.Is(stopErr, repair.ErrDamaged) || errors.Is(stopErr, membershipd.ErrDiskFull)
	if !restartHelps || ctx.Err() != nil {
		return stopErr
	}
	log.Warn("this node restarts", "why", stopErr)
	program, err := os.Executable()
	if err == nil {
		err = execute(program, os.Args, os.Environ())
	}
	return errors.Join(stopErr, err)
}
