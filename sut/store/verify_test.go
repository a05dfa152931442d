package store

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// verifiable writes block 1 of a stream.
func verifiable(t testing.TB, dir string, content []byte) (Stream, Block) {
	t.Helper()
	s := Stream{Name: "S", Dir: dir}
	b := s.Block(1)
	if err := os.MkdirAll(filepath.Dir(b.Path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(b.Path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return s, b
}

func TestWindowsAgreeWithOneRead(t *testing.T) {
	t.Parallel()
	dir, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	exact := encode(t, nil, 1, "s", "", strings.Repeat("x", readBufferSize-minRecord-1))
	for _, content := range [][]byte{testBlock(t, 10_000), exact} {
		s, b := verifiable(t, dir, content)
		if _, b.Written = validPrefix(content, testHash(t)); !s.intactStreaming(b) {
			t.Fatalf("refused a whole block of %d bytes", len(content))
		}
		if b.Written++; s.intactStreaming(b) {
			t.Error("accepted a block that lacks a message")
		}
		for i := range 60 {
			at := random.IntN(len(content))
			if i%2 == 0 {
				at = min(readBufferSize-30+i, len(content)-1)
			}
			flipped := bytes.Clone(content)
			flipped[at] ^= 1 << random.IntN(8)
			for _, changed := range [][]byte{flipped, content[:at]} {
				if s, b := verifiable(t, dir, changed); s.intactStreaming(b) != s.intactInMemory(b) {
					t.Errorf("%d bytes, changed at %d: one read says that whole is %v", len(changed), at, s.intactInMemory(b))
				}
			}
		}
	}
}

func TestRecordLargerThanAWindowVerifies(t *testing.T) {
	t.Parallel()
	s, b := verifiable(t, t.TempDir(), encode(t, testBlock(t, 3), 4, "s", "", strings.Repeat("x", readBufferSize)))
	if damage, err := s.Verify(b); damage != nil || err != nil {
		t.Errorf("damage %v, error %v", damage, err)
	}
}
