package program

import (
	"context"
	"errors"
	"fmt"
)

const (
	// newestGo is the last Go that the simulation knows. That the patches apply to a later one proves
	// nothing: the simulation also relies on the code that the compiler and the linker write.
	// Before you raise it, add the release to TestLaterGoReleases.
	newestGo = "go1.28"
	// advisedGo is the release that errors name.
	advisedGo = "go1.27.5"
)

var errUnknownGo = errors.New("the simulation does not support this Go")

func unknownGo(release string, why error) error {
	return fmt.Errorf("%w, %s: %w; set GOTOOLCHAIN=%s", errUnknownGo, release, why, advisedGo)
}

// CheckSimulation returns an error if the simulation does not support the Go that would build for it.
// The error names a Go that works. It builds nothing, and leaves all other errors to the build.
func CheckSimulation(ctx context.Context) error {
	if Packed() {
		return nil
	}
	b, err := newBuilder(Options{GOOS: Simulated})
	if err == nil {
		_, err = b.findToolchain(ctx, b.ownModule(ctx))
	}
	if errors.Is(err, errUnknownGo) {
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
