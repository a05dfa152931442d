package mark

import (
	"fmt"
	"os"
	"path/filepath"
)

// MaxGroupCommitBytes is the maximum number of bytes that a group commit appends to a block between two fsyncs. It must
// never be lowered, because recovery also applies it to stores that earlier releases wrote.
const MaxGroupCommitBytes = 1 << 20

// GroupCommitFile returns the path of a file that exists while the stream uses group commit, that is, syncs several
// messages with one fsync. A power failure can then leave a gap before intact records, up to [MaxGroupCommitBytes]
// bytes from the end of the last block.
//
// The file holds a [Position] before which everything is synced. An older position is still true, so a write needs an
// fsync only if it moves the position back.
func GroupCommitFile(streamDir string) string { return filepath.Join(streamDir, "grouping") }

// A Position is a byte offset in one of a store's blocks.
type Position struct {
	Block  uint32
	Offset int64
}

// Before reports whether p precedes q.
func (p Position) Before(q Position) bool {
	return p.Block < q.Block || p.Block == q.Block && p.Offset < q.Offset
}

// Bytes returns the content of a [GroupCommitFile], in the layout of a [Mark].
func (p Position) Bytes() []byte { return encode(p.Block, uint64(p.Offset)) } //nolint:gosec // a size

// ReadGroupCommitPos returns the position in the stream's [GroupCommitFile]. It returns the zero Position if the file
// is empty, as release 0.6.0 left it, and an error if the file is missing, unreadable or damaged.
func ReadGroupCommitPos(streamDir string) (synced Position, _ error) {
	file := GroupCommitFile(streamDir)
	b, err := os.ReadFile(file)
	if err != nil || len(b) == 0 {
		return Position{}, err
	}
	block, offset, ok := decode(b)
	if !ok {
		return Position{}, fmt.Errorf("%s has a wrong length or checksum", file)
	}
	return Position{block, int64(offset)}, nil //nolint:gosec // a size
}
