package program

import (
	"context"
	"errors"
	"fmt"
)

// The simulation runs programs deterministically by building them with a patched Go standard library, so it works only
// with some Go releases. This file lets commands and tests detect an unsupported release before they build.

const (
	// newestGo is the latest Go release that the simulation supports. A later release is rejected even if the standard
	// library patches apply to it, because the simulation also depends on the code that the compiler and linker
	// generate. Before raising newestGo, add the release to TestLaterGoReleases.
	newestGo = "go1.28"
	// advisedGo is the Go release that error messages recommend.
	advisedGo = "go1.27.5"
)

var errUnsupportedGo = errors.New("the simulation does not support this Go")

func unsupportedGoError(release string, why error) error {
	return fmt.Errorf("%w, %s: %w; set GOTOOLCHAIN=%s", errUnsupportedGo, release, why, advisedGo)
}

// CheckSimulation returns an error if the simulation does not support the Go toolchain that would build its
// programs. The error names a release that works. CheckSimulation builds nothing, and ignores all other problems,
// which the build will report.
func CheckSimulation(ctx context.Context) error {
	if Packed() { // a release of chaos contains its programs already built
		return nil
	}
	b, err := newBuilder(Options{GOOS: Simulated})
	if err == nil {
		_, err = b.findToolchain(ctx, b.ownModule(ctx))
	}
	if errors.Is(err, errUnsupportedGo) {
		return err
	}
	return nil
}

// NeedSimulation skips a test if [CheckSimulation] fails. t is a testing.TB.
func NeedSimulation(t interface {
	Context() context.Context
	Skip(args ...any)
}) {
	if err := CheckSimulation(t.Context()); err != nil {
		t.Skip(err)
	}
}
