//go:build long

package simulation

import (
	"bytes"
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

func TestRewrittenProgram(t *testing.T) {
	original, engines := guests(t)
	for name, rewritten := range engines {
		t.Run(name, func(t *testing.T) { testRewritten(t, original, rewritten) })
	}
}

func testRewritten(t *testing.T, original, rewritten *Program) {
	t.Run("does the same", func(t *testing.T) {
		for seed := range uint64(3) {
			a, want := runLanguage(t, original, seed)
			b, got := runLanguage(t, rewritten, seed)
			if got != want {
				t.Errorf("seed %d: it prints\n%s\nwant\n%s", seed, got, want)
			}
			clear(rewrite.CoverageIn(b.running.mem.bytes())[:])
			b.TakeBlocks(nil)
			if !bytes.Equal(a.running.mem.bytes(), b.running.mem.bytes()) {
				t.Errorf("seed %d: the memories differ", seed)
			}
			a.w.Close()
			b.w.Close()
		}
	})
	t.Run("reuses its memory", func(t *testing.T) {
		first, _ := runLanguage(t, rewritten, 1)
		want, size := slices.Clone(first.running.mem.bytes()), first.running.mem.dirty
		first.w.Close()
		second, _ := runLanguage(t, rewritten, 1)
		defer second.w.Close()
		if mem := second.running.mem; !bytes.Equal(mem.bytes(), want) || mem.dirty != size {
			t.Errorf("the same run leaves another memory, of %d bytes after %d", mem.dirty, size)
		}
	})
	t.Run("records its coverage", func(t *testing.T) { // a function that was not rewritten records none
		m, _ := runLanguage(t, rewritten, 1)
		m.Kill()
		for name, want := range map[string]bool{"main.tangled": true, "main.panics.func1": true, "main.echo": false} {
			if i := slices.Index(rewritten.Functions, name); i < 0 || m.Coverage().Has(i) != want {
				t.Errorf("%s has the bit %d; want covered = %v", name, i, want)
			}
		}
	})
}
