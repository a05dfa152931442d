//go:build !linux || !amd64

package simulation

import (
	"errors"

	"github.com/unibus/unibus/sut/cluster/simulation/rewrite"
)

func loadNative([]byte) (engine, rewrite.Result, error) {
	return nil, rewrite.Result{}, errors.ErrUnsupported
}
