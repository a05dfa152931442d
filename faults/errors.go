package faults

import (
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// Errors that callers test for.
var (
	ErrNoVictims   = errors.New("the fault has too few victims")
	ErrUnknownNode = errors.New("the cluster has no such node")
	ErrUnsupported = errors.New("the backend does not support this fault")
	ErrNoMatch     = errors.New("no node matches the selector")

	ErrAlreadyInForce = errors.New("the fault was active before it was injected")
	ErrNotInForce     = errors.New("the fault did not take effect")
	ErrNotHealed      = errors.New("the fault was still active after it was healed")
	ErrOthersHit      = errors.New("the fault hit a node that is no victim")
)

// ProbeError means that a probe saw something else than it should have.
type ProbeError struct {
	Fault string
	Last  Observation
	Err   error // one of the errors above
}

// Error returns the fault, what went wrong, and what the probe saw last.
func (e *ProbeError) Error() string { return fmt.Sprintf("%s: %v: %s", e.Fault, e.Err, e.Last.Detail) }

// Unwrap returns the error that callers test for.
func (e *ProbeError) Unwrap() error { return e.Err }

// IsProbeError reports whether err, with all errors that are joined in it, comes from probes that
// worked. Any other error of an [Injector] means that the harness itself failed.
func IsProbeError(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(e error) bool { return !IsProbeError(e) })
	}
	var pe *ProbeError
	return errors.As(err, &pe)
}

func nodeError(id cluster.NodeID, doing string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", doing, id, err)
}
