package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/s2"
)

// A compressed block has the bytes "cmp", the algorithm, a size as a varint, an S2 stream, and the
// last record's checksum without compression. The size is not used: it should be that before
// compression, but 2.11 and 2.12.1 write the size after it.
const (
	algS2        = 1
	maxS2Chunk   = 4 << 20 // decoded size of one chunk of an S2 stream
	chunkHead    = 4
	chunkCRC     = 4
	chunkData    = 0x00
	chunkPlain   = 0x01
	chunkSkip    = 0x80 // and above: may be skipped
	chunkStreamH = 0xff
)

var (
	compressMagic = []byte{'c', 'm', 'p', algS2}
	s2Magics      = [][]byte{[]byte("\xff\x06\x00\x00S2sTwO"), []byte("\xff\x06\x00\x00sNaPpY")}
)

// blockFile is one N.blk.
type blockFile struct {
	number uint32
	path   string
}

// blockFiles lists the blocks of a directory in order. A missing directory has none.
func blockFiles(dir string) ([]blockFile, error) {
	es, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list blocks: %w", err)
	}
	var out []blockFile
	for _, e := range es {
		n, ok := strings.CutSuffix(e.Name(), blockSuffix)
		if !ok || e.IsDir() {
			continue
		}
		i, err := strconv.ParseUint(n, 10, 32)
		if err != nil || strconv.FormatUint(i, 10) != n {
			continue
		}
		out = append(out, blockFile{uint32(i), filepath.Join(dir, e.Name())})
	}
	slices.SortFunc(out, func(a, b blockFile) int { return cmp.Compare(a.number, b.number) })
	if n := len(out); n > 0 && out[n-1].halfPurged() {
		out = out[:n-1]
	}
	return out, nil
}

// halfPurged reports whether a purge has moved the key of its new block, and not yet the block. That has
// no messages, and nats-server removes it when it starts.
func (b blockFile) halfPurged() bool {
	dir := filepath.Dir(b.path)
	_, err := os.Lstat(filepath.Join(filepath.Dir(dir), newMsgsDir, fmt.Sprint(b.number, keySuffix)))
	return err == nil && filepath.Base(dir) == msgsDir
}

func (s Stream) openBlock(b blockFile) (*os.File, error) {
	if s.Open != nil {
		return s.Open(b.path)
	}
	return os.Open(b.path)
}

// loader reads blocks into buffers that it uses again.
type loader struct {
	rawBuf   []byte
	plainBuf []byte
	decBuf   []byte
}

// loadedBlock is a block in memory, valid until the next load.
type loadedBlock struct {
	fileSize int64
	tail     [sumLen]byte // the last bytes of the file: the checksum of the last record
	stored   []byte       // as in the file, unless that is compressed
	decoded  []byte       // decoded
	why      string       // the block could not be decoded; "" if it was
}

func (l *loader) load(s Stream, file blockFile) (loadedBlock, error) {
	f, err := s.openBlock(file)
	if err != nil {
		return loadedBlock{}, err
	}
	defer func() { _ = f.Close() }() // opened for reading
	b, err := readAll(f, maxBlockFile, l.rawBuf)
	if err != nil {
		return loadedBlock{}, err
	}
	l.rawBuf = b
	key, err := s.keyOf(file, b)
	if err != nil {
		return loadedBlock{}, err
	}
	if key != nil {
		l.plainBuf = append(l.plainBuf[:0], b...)
		b = l.plainBuf
		key.crypt(b)
	}
	out := loadedBlock{fileSize: int64(len(b)), stored: l.rawBuf, decoded: b}
	if len(b) >= sumLen {
		copy(out.tail[:], b[len(b)-sumLen:])
	}
	if dec, why, ok := l.decompress(b); ok {
		out.stored, out.decoded, out.why = dec, dec, why
	}
	return out, nil
}

// keyOf returns the key of a block with this content, or nil if it is plain. The key file alone does not
// tell: nats-server writes it before it encrypts an old block, and it can get lost.
func (s Stream) keyOf(f blockFile, content []byte) (*dataKey, error) {
	file := s.blockKey(f)
	key, err := file.read()
	switch {
	case err != nil || file.keys.Key == "" || s.beginsPlain(f, content):
		return nil, err
	case key == nil && len(content) > 0:
		if meta, err := s.metaKey().read(); meta != nil || err != nil {
			return nil, fmt.Errorf("key file %s: %w", filepath.Base(file.path), errKeyMissing)
		}
	}
	return key, nil
}

// beginsPlain reports whether a block begins with a valid record, or as a compressed one does.
func (s Stream) beginsPlain(f blockFile, content []byte) bool {
	var e encoder
	if err := e.startBlock(s.Name, f.number); err != nil {
		return false
	}
	_, why := parse(content, 0, e.hash)
	return why == "" || s2Stream(content) != nil
}

// s2Stream returns nil if the block is not compressed. An uncompressed one may begin with the same four
// bytes by chance, but no header of an S2 stream follows them.
func s2Stream(b []byte) []byte {
	if !bytes.HasPrefix(b, compressMagic) {
		return nil
	}
	_, n := binary.Uvarint(b[len(compressMagic):])
	if n <= 0 {
		return nil
	}
	body := b[len(compressMagic)+n:]
	if !bytes.HasPrefix(body, s2Magics[0]) && !bytes.HasPrefix(body, s2Magics[1]) {
		return nil
	}
	return body
}

// decompress returns false for ok if the block is not compressed.
func (l *loader) decompress(b []byte) (dec []byte, why string, ok bool) {
	body := s2Stream(b)
	if body == nil {
		return nil, "", false
	}
	if len(body) < sumLen {
		return nil, "the compressed block is too short", true
	}
	sum := body[len(body)-sumLen:]
	dec, why = inflate(l.decBuf[:0], body[:len(body)-sumLen])
	dec = append(dec, sum...)
	l.decBuf = dec
	return dec, why, true
}

// inflate decodes an S2 stream chunk by chunk. Zeros replace a chunk that does not decode, so the
// offsets of the following records stay right. The CRCs of chunks are ignored, because each record
// has a checksum.
func inflate(dst, src []byte) (out []byte, why string) {
	note := func(off int, what string) {
		if why == "" {
			why = fmt.Sprintf("compressed chunk at offset %d: %s", off, what)
		}
	}
	for off := 0; off < len(src); {
		if len(src)-off < chunkHead {
			note(off, "cut short")
			return dst, why
		}
		kind := src[off]
		n := int(src[off+1]) | int(src[off+2])<<8 | int(src[off+3])<<16
		data := src[off+chunkHead:]
		if n > len(data) {
			note(off, "longer than the block")
			return dst, why
		}
		data = data[:n]
		if kind == chunkData || kind == chunkPlain {
			var bad string
			if dst, bad = chunk(dst, kind, data); bad != "" {
				note(off, bad)
			}
			if len(dst) > maxDecoded {
				return dst[:maxDecoded], "the block decodes to more than any release writes"
			}
		} else if kind < chunkSkip {
			note(off, "of an unknown kind")
			return dst, why
		}
		off += chunkHead + n
	}
	return dst, why
}

func chunk(dst []byte, kind byte, data []byte) (out []byte, bad string) {
	if len(data) < chunkCRC {
		return dst, "cut short"
	}
	data = data[chunkCRC:]
	if kind == chunkPlain {
		return append(dst, data...), ""
	}
	n, err := s2.DecodedLen(data)
	if err != nil || n > maxS2Chunk {
		return dst, "its size is impossible"
	}
	at := len(dst)
	dst = append(dst, make([]byte, n)...)
	if _, err := s2.Decode(dst[at:], data); err != nil {
		clear(dst[at:])
		return dst, "does not decode"
	}
	return dst, ""
}
