package program_test

import (
	"errors"
	"runtime"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

func TestRaceDetectorIsRefused(t *testing.T) {
	t.Setenv("CC", "no-such-compiler")
	systems := []string{program.Simulated}
	if runtime.GOOS != "darwin" {
		systems = append(systems, runtime.GOOS)
	}
	for _, goos := range systems {
		o := program.Options{Race: true, GOOS: goos, Cache: t.TempDir()}
		if _, err := program.Resolve(t.Context(), "membershipd", o); !errors.Is(err, program.ErrNoRace) {
			t.Errorf("%s: the error is %v, want %v", goos, err, program.ErrNoRace)
		}
	}
}
