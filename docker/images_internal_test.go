package docker

import (
	"debug/elf"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestADynamicallyLinkedBinaryGetsNoImage(t *testing.T) {
	var noEngine Backend
	_, err := noEngine.image(t.Context(), writeELF(t, elf.PT_INTERP))
	if err == nil || !strings.Contains(err.Error(), "CGO_ENABLED=0") {
		t.Errorf("a binary that needs a loader: got %v, want advice on how to build it", err)
	}
	if err := checkStatic(writeELF(t, elf.PT_LOAD)); err != nil {
		t.Errorf("a static binary: %v", err)
	}
}

// writeELF writes an executable that has only one empty segment of the given type, and returns its path.
func writeELF(t *testing.T, segment elf.ProgType) string {
	t.Helper()
	const headerSize, segmentSize = 64, 56
	file := struct {
		Header  elf.Header64
		Segment elf.Prog64
	}{
		elf.Header64{
			Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
			Type:  uint16(elf.ET_EXEC), Version: uint32(elf.EV_CURRENT), Phoff: headerSize, Phentsize: segmentSize, Phnum: 1,
		},
		elf.Prog64{Type: uint32(segment)}, //nolint:gosec // a small constant
	}
	content, err := binary.Append(nil, binary.LittleEndian, file)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "nats-server")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
