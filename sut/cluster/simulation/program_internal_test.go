package simulation

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// guests compiles testdata/guest as Go has written it, and for each engine of this host.
func guests(tb testing.TB) (original *Program, engines map[string]*Program) {
	tb.Helper()
	program.NeedSimulation(tb)
	path, err := program.Module(tb.Context(), "./sut/cluster/simulation/testdata/guest", program.Options{})
	if err != nil {
		tb.Fatal(err)
	}
	wasm, err := os.ReadFile(path)
	if err != nil {
		tb.Fatal(err)
	}
	load := func(e engine, rewritten rewrite.Result, err error) (p *Program) {
		if err == nil {
			p, err = newProgram(e, wasm, rewritten)
		}
		if err != nil {
			tb.Fatal(err)
		}
		return p
	}
	cache := filepath.Join(filepath.Dir(path), "machine-code")
	engines = map[string]*Program{"portable": load(loadPortable(tb.Context(), wasm, cache))}
	if runtime.GOOS == "linux" && runtime.GOARCH == "amd64" {
		engines["native"] = load(loadNative(wasm))
	}
	e, err := compilePortable(tb.Context(), wasm, cache)
	return load(e, rewrite.Result{}, err), engines
}

// runLanguage runs the guest until it has used many features of Go. The caller closes the world.
func runLanguage(tb testing.TB, p *Program, seed uint64) (m *Machine, output string) {
	tb.Helper()
	var log strings.Builder
	w := New(p, seed, 1, LAN)
	m, w.Log = w.Machines[0], &log
	m.Args = []string{"guest", "language"}
	if err := m.Start(); err != nil {
		tb.Fatal(err)
	}
	if w.Run(time.Minute); !strings.HasSuffix(log.String(), " done\n") {
		tb.Fatalf("the guest has failed:\n%s", &log)
	}
	return m, log.String()
}

func TestLoadRefusesOtherFiles(t *testing.T) {
	const header = "\x00asm\x01\x00\x00\x00"
	for _, file := range []string{"", "#!/bin/sh\n", header + "\x0a\x7f", header + "\x0a\x02\x01\x09"} {
		if _, err := Load(t.Context(), []byte(file), ""); err == nil {
			t.Errorf("%q was loaded", file)
		}
	}
}

func BenchmarkRewrite(b *testing.B) {
	original, engines := guests(b)
	engines["original"] = original
	for name, p := range engines {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				m, _ := runLanguage(b, p, 1)
				m.w.Close()
			}
		})
	}
}
