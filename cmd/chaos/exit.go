package main

import (
	"errors"

	"github.com/unibus/unibus/reports"
)

// Exit codes of chaos. No command fails with a code that reads as a pass.
const (
	exitOK           = 0
	exitFail         = 1 // a claim failed
	exitUsage        = 2 // a bad proof, policy or argument; the harness failed
	exitInconclusive = 3 // nothing was shown: not run, missing, or not judged
)

// exitWith ends chaos without a message, and with a code that another program defines.
type exitWith int

func (exitWith) Error() string { return "" }

func exitCode(err error) int {
	var result *reports.StatusError
	var code exitWith
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &code):
		return int(code)
	case !errors.As(err, &result):
		return exitUsage
	case result.Status == reports.StatusFail:
		return exitFail
	}
	return exitInconclusive
}
