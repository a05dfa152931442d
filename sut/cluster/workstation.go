package cluster

import (
	"context"
	"io"
)

// Workstation is implemented by clusters whose builds cannot run as a child process of the harness.
type Workstation interface {
	// Exec runs a build where an administrator would, and returns its exit code. The program reaches
	// the nodes' endpoints and the harness's temporary files. The end of ctx kills it.
	Exec(ctx context.Context, b Build, args []string, output io.Writer) (exit int, err error)
}
