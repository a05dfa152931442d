// Package unibus embeds the source of this module, so that an installed chaos can build its harness and helper
// programs without a checkout. The package is in the module root because go:embed cannot reach files in a parent
// directory.
package unibus

import "embed"

// Source contains the files that chaos builds programs from, and the source of chaos itself, which determines its
// digest. The patterns avoid matching whole trees, because operators keep secrets below sut/deploy.
//
//go:embed go.mod go.sum cmd/internal/buildinfo/release*.txt cmd/membershipd/version.sh
//go:embed cmd/*/[a-z]*.go cmd/*/*/[a-z]*.go cmd/*/internal/*/[a-z]*.go cmd/internal/nightly/plan.yaml
//go:embed docker/[a-z]*.go docker/*/[a-z]*.go docker/*/*/[a-z]*.go docker/Dockerfile
//go:embed faults/[a-z]*.go faults/*/[a-z]*.go faults/*/*/*/[a-z]*.go
//go:embed sut/internal/serverbugs/bugs.yaml sut/internal/pins sut/membershipd/internal/seam/tested/*.sum
//go:embed reports/[a-z]*.go reports/*/[a-z]*.go reports/*/*/[a-z]*.go reports/render/assets reports/gate/*.yaml
//go:embed scenarios/[a-z]*.go scenarios/*/[a-z]*.go scenarios/*/*/[a-z]*.go scenarios/experiment/init.yaml
//go:embed scenarios/internal/*/*/[a-z]*.go scenarios/internal/*/*/*/[a-z]*.go scenarios/regress/experiments
//go:embed scenarios/internal/catalogue/regressions/scripts/*.json scenarios/internal/catalogue/cost/recorded.json
//go:embed cmd/membershipd/testdata/*/defaults.txt cmd/membershipd/testdata/changed-defaults.txt
//go:embed sut/*/[a-z]*.go sut/*/*/[a-z]*.go sut/*/*/*/[a-z]*.go sut/*/*/*/*.s sut/cluster/internal/overlay/add
//go:embed source.go cmd/internal/checkformat/*.tmpl
//go:embed sut/cluster/simulation/internal/*/[a-z]*.go sut/cluster/simulation/internal/*/*.s
//go:embed scenarios/export/*.go.txt scenarios/export/*.tmpl scenarios/trackrecord/benchmark/*.yaml
var Source embed.FS
