// Package mark has the files in which membershipd states what the blocks of a store do not show.
package mark

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
)

// A Mark states two facts that the blocks of a store do not show. An earlier mark is still true, so only a
// step back needs a sync. Repairs remove its file with the other caches. Little endian:
//
//	block(4) first(8) crc32(4)
type Mark struct {
	// All blocks before this one are synced. A power failure can cut the store short, but leaves no gap.
	Block uint32
	// All messages before this one are removed. The server drops their tombstones, though not always their
	// records.
	First uint64
}

// CleanStopFile is in the data directory from a clean stop until the next start.
const CleanStopFile = "clean-stop.json"

const body = 12

func path(streamDir string) string { return filepath.Join(streamDir, "msgs", "mark.db") }

// Read takes an unreadable file for the zero mark, which states nothing.
func Read(streamDir string) Mark {
	b, _ := os.ReadFile(path(streamDir))
	block, first := decode(b)
	return Mark{block, first}
}

// Write replaces the mark in place.
func (m Mark) Write(streamDir string, sync bool) error {
	f, err := os.OpenFile(path(streamDir), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(encode(m.Block, m.First)); err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func encode(block uint32, n uint64) []byte {
	b := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(nil, block), n)
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decode returns zeros unless the checksum is right.
func decode(b []byte) (block uint32, n uint64) {
	if len(b) != body+crc32.Size || crc32.ChecksumIEEE(b[:body]) != binary.LittleEndian.Uint32(b[body:]) {
		return 0, 0
	}
	return binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint64(b[4:])
}
