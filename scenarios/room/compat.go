// Package room keeps the API of release 5da7d72 working by forwarding it to package admission.
//
// Deprecated: use scenarios/admission.
package room

import "github.com/unibus/unibus/scenarios/admission"

// CPUPressure has moved.
//
// Deprecated: use [admission.CPUPressure].
func CPUPressure() (float64, error) { return admission.CPUPressure() }

// ErrNoPressure has moved.
//
// Deprecated: use [admission.ErrNoPressure].
var ErrNoPressure = admission.ErrNoPressure

// Machine has moved.
//
// Deprecated: use [admission.Machine].
func Machine() (Room, error) { return admission.Machine() }

// Room was renamed.
//
// Deprecated: use [admission.Queue].
type Room = admission.Queue
