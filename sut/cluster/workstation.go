package cluster

import (
	"context"
	"io"
)

// Workstation is implemented by clusters whose binaries cannot run as child processes of the harness, such as
// simulated clusters. It provides a separate machine for administrative commands.
type Workstation interface {
	// Exec runs a build on the workstation and returns its exit code. The program can reach the nodes' endpoints and
	// the harness's temporary files. It is killed when ctx ends.
	Exec(ctx context.Context, b Build, args []string, output io.Writer) (exit int, err error)
}
