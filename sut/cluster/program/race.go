package program

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

// ErrNoRace means that a server cannot be built with the race detector.
var ErrNoRace = errors.New("the race detector is not available")

// raceSuffix returns the part of a cache entry's name that marks a build with the race detector.
func (o Options) raceSuffix() string {
	if o.Race {
		return "-race"
	}
	return ""
}

// checkRace returns an error if the go command cannot build with the race detector in dir.
func (b *builder) checkRace(ctx context.Context, dir string) error {
	if b.goos() != runtime.GOOS || b.goarch() != runtime.GOARCH {
		return fmt.Errorf("%w for %s/%s: only builds for this host can use it", ErrNoRace, b.goos(), b.goarch())
	}
	cc, err := b.run(ctx, dir, "env", "CC")
	if err != nil {
		return err
	}
	cc, _, _ = strings.Cut(cc, " ")
	if _, err := exec.LookPath(cc); err != nil && runtime.GOOS != "darwin" { // on macOS, -race needs no cgo
		return fmt.Errorf("%w: it needs cgo, and the C compiler %q is missing; install it, or set CC", ErrNoRace, cc)
	}
	return nil
}

// hasRaceDetector reports whether a program was built with -race.
func hasRaceDetector(path string) bool {
	info, err := buildinfo.ReadFile(path)
	return err == nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
