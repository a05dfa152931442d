package program

import (
	"bytes"
	"os"

	"github.com/unibus/unibus/sut/cluster"
)

// takesFailoverAfter looks for the flag's name in the program. That may be built for another platform, so it
// cannot be asked. Its version does not tell either: the builds between two releases share a number.
func takesFailoverAfter(b cluster.Build) (bool, error) {
	if !b.Kind.Server().Promises(cluster.DetectsSilence) {
		return false, nil
	}
	program, err := os.ReadFile(b.Path)
	return bytes.Contains(program, []byte("failover-after")), err
}
