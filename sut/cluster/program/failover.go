package program

import (
	"bytes"
	"os"

	"github.com/unibus/unibus/sut/cluster"
)

// hasFailoverAfterFlag reports whether a build has the --failover-after flag, by searching the binary for the flag's
// name. The binary cannot be run to find out, because it may be for another platform. Its version does not tell
// either, because all builds between two releases have the same version number.
func hasFailoverAfterFlag(b cluster.Build) (bool, error) {
	if !b.Kind.Server().Promises(cluster.DetectsSilence) {
		return false, nil
	}
	binary, err := os.ReadFile(b.Path)
	return bytes.Contains(binary, []byte("failover-after")), err
}
