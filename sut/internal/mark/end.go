package mark

import (
	"os"
	"path/filepath"
)

// An End records how far a stream with one replica has been synced: the message Seq was on disk, in the block Block.
// Without it, a last block that has lost its final records would look like an intact, shorter block.
//
// An End is a lower bound, so an older one is still true, and its file needs no fsync. The file has the layout of a
// [Mark]. It is separate from mark.db, because earlier releases reject a mark.db of another length.
type End struct {
	Block uint32
	Seq   uint64
}

// EndFile returns the path of the file that holds a stream's [End].
func EndFile(streamDir string) string { return filepath.Join(streamDir, "synced-end") }

// Bytes returns the content of an [EndFile].
func (e End) Bytes() []byte { return encode(e.Block, e.Seq) }

// ReadEnd returns the stream's End. If the file is missing or damaged, it returns the zero End, which claims nothing.
func ReadEnd(streamDir string) End {
	b, _ := os.ReadFile(EndFile(streamDir))
	block, seq, _ := decode(b)
	return End{block, seq}
}
