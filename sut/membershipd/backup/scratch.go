package backup

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"io"
	"os"
)

// A scratchFile is the file in which a backup is assembled. If the backup will be encrypted, so is the scratch file,
// with a key that exists only in memory. Deleting a file with plain text would leave the messages in the disk's free
// space.
//
// age cannot be used for this, because the archive is rewritten in places and read while it grows. Counter mode allows
// access at any offset.
type scratchFile struct {
	file  *os.File
	block cipher.Block // nil for plain text
}

func newEncryptedScratch(file *os.File) (scratchFile, error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	block, err := aes.NewCipher(key)
	return scratchFile{file: file, block: block}, err
}

// crypt encrypts or decrypts the bytes at the given offset of the file.
func (s scratchFile) crypt(dst, src []byte, offset int64) {
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(offset/aes.BlockSize))
	stream := cipher.NewCTR(s.block, counter[:])
	stream.XORKeyStream(skipped[:], skipped[:offset%aes.BlockSize])
	stream.XORKeyStream(dst, src)
}

// encoded returns what the file must hold for p at the given offset.
func (s scratchFile) encoded(p []byte, offset int64) []byte {
	if s.block == nil {
		return p
	}
	encrypted := make([]byte, len(p))
	s.crypt(encrypted, p, offset)
	return encrypted
}

// offset returns where the next Write goes.
func (s scratchFile) offset() (int64, error) { return s.file.Seek(0, io.SeekCurrent) }

// Write implements io.Writer.
func (s scratchFile) Write(p []byte) (int, error) {
	offset, err := s.offset()
	if err != nil {
		return 0, err
	}
	return s.file.Write(s.encoded(p, offset))
}

// WriteAt implements io.WriterAt.
func (s scratchFile) WriteAt(p []byte, offset int64) (int, error) {
	return s.file.WriteAt(s.encoded(p, offset), offset)
}

// ReadAt implements io.ReaderAt.
func (s scratchFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := s.file.ReadAt(p, offset)
	if s.block != nil {
		s.crypt(p[:n], p[:n], offset)
	}
	return n, err
}

// truncate removes everything from the offset on, and makes the next Write go there.
func (s scratchFile) truncate(offset int64) error {
	if _, err := s.file.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	return s.file.Truncate(offset)
}
