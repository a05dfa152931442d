package mark

import (
	"os"
	"path/filepath"
)

// MaxGroup is the most that group commit appends to a block between two syncs, in bytes. It may only grow.
const MaxGroup = 1 << 20

// GroupingFile exists while a stream syncs several messages at once. A power failure can then leave a gap before
// intact records, up to [MaxGroup] bytes from the end of the last block. The file has a [Position] before which
// all is synced. An earlier one is still true, so only a step back needs a sync.
func GroupingFile(streamDir string) string { return filepath.Join(streamDir, "grouping") }

// A Position is a place in the blocks of a store.
type Position struct {
	Block  uint32
	Offset int64
}

// Before reports whether a store reaches p first.
func (p Position) Before(q Position) bool {
	return p.Block < q.Block || p.Block == q.Block && p.Offset < q.Offset
}

// Bytes returns the content of a [GroupingFile], in the layout of a [Mark].
func (p Position) Bytes() []byte { return encode(p.Block, uint64(p.Offset)) } //nolint:gosec // a size

// ReadGrouping returns the zero position for a file that is torn, or empty like those of release 0.6.0.
func ReadGrouping(streamDir string) (synced Position, _ error) {
	b, err := os.ReadFile(GroupingFile(streamDir))
	block, offset := decode(b)
	return Position{block, int64(offset)}, err //nolint:gosec // a size
}
