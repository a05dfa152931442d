package runner

import (
	"io"
	"runtime"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/run/backend"
)

func TestDefaultProcsFitTheEngine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(12))
	const gib = 1 << 30
	for name, c := range map[string]struct {
		engine      backend.Size
		given, want int
	}{
		"no engine":         {backend.Size{}, MachineProcs(), 16},
		"a large engine":    {backend.Size{CPUs: 64, Memory: 64 * gib}, MachineProcs(), 16},
		"few CPUs":          {backend.Size{CPUs: 2, Memory: 64 * gib}, MachineProcs(), 6},
		"little memory":     {backend.Size{CPUs: 12, Memory: 2 * gib}, MachineProcs(), 4},
		"almost no memory":  {backend.Size{CPUs: 12, Memory: gib / 4}, MachineProcs(), 1},
		"the user's choice": {backend.Size{CPUs: 2, Memory: 2 * gib}, 10, 10},
	} {
		s := newSession(&Options{Procs: c.given}, io.Discard)
		if s.limitProcs(c.engine); s.opts.Procs != c.want {
			t.Errorf("%s: %d clusters at once, want %d", name, s.opts.Procs, c.want)
		}
	}
}
