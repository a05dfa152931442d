// Package mark reads and writes the small files in which membershipd records facts that a file store's blocks do not
// show, such as how far the blocks are synced. The running daemon writes these files, and recovery reads them after a
// crash.
package mark

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
)

// A Mark is the content of a stream's msgs/mark.db. Both of its fields are lower bounds, so an older mark is still
// true, and a write needs an fsync only if it lowers a field. A repair removes the file together with index.db.
//
// The layout is little endian, with sizes in bytes:
//
//	block(4) first(8) crc32(4)
type Mark struct {
	// Block is a block number. All earlier blocks are synced, so a power failure can shorten the store, but cannot leave
	// a gap in those blocks.
	Block uint32
	// FirstSeq is a sequence. All earlier messages are deleted. The server drops their tombstones, but not always their
	// records, so without the mark they could reappear.
	FirstSeq uint64
}

// CleanStopFile is the name of a file that exists in the data directory from a clean shutdown until the next start.
const CleanStopFile = "clean-stop.json"

// payloadSize is the size of an encoded mark without its checksum.
const payloadSize = 12

func path(streamDir string) string { return filepath.Join(streamDir, "msgs", "mark.db") }

// Read returns the stream's mark. If the file is missing or damaged, it returns the zero Mark, which claims nothing.
func Read(streamDir string) Mark {
	b, _ := os.ReadFile(path(streamDir))
	block, first, _ := decode(b)
	return Mark{block, first}
}

// Write overwrites the stream's mark in place, and syncs the file if sync is set. The checksum detects a torn write.
func (m Mark) Write(streamDir string, sync bool) error {
	f, err := os.OpenFile(path(streamDir), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(encode(m.Block, m.FirstSeq)); err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func encode(block uint32, n uint64) []byte {
	b := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(nil, block), n)
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decode reverses encode. It returns zeros and false if the length or the checksum is wrong.
func decode(b []byte) (block uint32, n uint64, ok bool) {
	if len(b) != payloadSize+crc32.Size {
		return 0, 0, false
	}
	if crc32.ChecksumIEEE(b[:payloadSize]) != binary.LittleEndian.Uint32(b[payloadSize:]) {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint64(b[4:]), true
}
