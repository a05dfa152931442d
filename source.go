// Package unibus has no API. It embeds the source of this module in the command chaos, which builds
// its harness and helpers from it wherever it is installed.
package unibus

import (
	"embed"

	"github.com/unibus/unibus/internal/source"
)

// The patterns name files, not whole trees: operators keep secrets below sut/deploy.
//
//go:embed go.mod go.sum
//go:embed cmd/*/[a-z]*.go cmd/*/*/[a-z]*.go internal/*/[a-z]*.go
//go:embed docker/[a-z]*.go docker/*/[a-z]*.go docker/Dockerfile
//go:embed faults/[a-z]*.go faults/*/[a-z]*.go faults/*/*/[a-z]*.go
//go:embed reports/[a-z]*.go reports/*/[a-z]*.go reports/*/*/[a-z]*.go reports/assets reports/gate/*.yaml
//go:embed scenarios/[a-z]*.go scenarios/*/[a-z]*.go scenarios/*/*/[a-z]*.go scenarios/experiment/init.yaml
//go:embed sut/*/[a-z]*.go sut/*/*/[a-z]*.go sut/*/*/*/[a-z]*.go sut/*/*/*/*.s sut/cluster/simulation/overlay/add
var files embed.FS

// Only a package in the root can embed these files, and the builder may not import it: every program
// that uses the builder would contain them.
func init() { source.Files = files }
