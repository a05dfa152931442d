//go:build !linux || !amd64

package simulation

import (
	"errors"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// loadNative always fails on this platform, which makes [Load] use the portable engine.
func loadNative([]byte) (engine, rewrite.Result, error) {
	return nil, rewrite.Result{}, errors.ErrUnsupported
}
