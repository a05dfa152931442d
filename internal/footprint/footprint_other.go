//go:build !linux

package footprint

import "errors"

// Of fails here.
func Of(int) (Footprint, error) {
	return Footprint{}, errors.New("only Linux counts what a process reads: use the backend docker")
}
