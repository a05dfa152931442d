package store

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/chacha20"
	"golang.org/x/crypto/chacha20poly1305"
)

// Keys are nats-server's settings for encryption at rest. The zero value is for a plain store.
//
// They encrypt only the key files. Each of these has a random data key for the files beside it:
//
//	meta.key        meta.inf, msgs/index.db   authenticated
//	obs/C/meta.key  meta.inf, o.dat           authenticated
//	msgs/N.key      N.blk                     a stream cipher, after compression
//
// Files without a key file are plain. One store can mix plain files, both keys and both ciphers.
type Keys struct {
	Key      string `json:"-"` // jetstream.key
	Previous string `json:"-"` // jetstream.prev_key
	AES      bool   // jetstream.cipher is AES, not ChaCha; it matters only for writing
}

// String keeps the keys out of logs.
func (Keys) String() string { return "(hidden)" }

// A key file has a nonce, the encrypted seed and a tag. Its size tells the cipher.
const (
	keySuffix     = ".key"
	seedSize      = 32
	aesKeyFile    = aes.BlockSize + seedSize + chacha20poly1305.Overhead
	chachaKeyFile = chacha20.NonceSizeX + seedSize + chacha20poly1305.Overhead
)

var (
	errKeyMissing = errors.New("it is missing")
	errKeyTorn    = errors.New("it has no key in it")
	// errKeyUnfit has two causes that one file cannot tell apart: damage, and another key.
	errKeyUnfit = errors.New("it does not decrypt")
)

func isKeyDamage(err error) bool {
	return errors.Is(err, errKeyMissing) || errors.Is(err, errKeyTorn) || errors.Is(err, errKeyUnfit)
}

// A dataKey is the content of a key file. Methods of nil leave the data plain.
type dataKey struct {
	aes         bool
	seed, nonce []byte
	previous    bool // its file is encrypted with Keys.Previous
}

func newDataKey(useAES bool) *dataKey {
	seed := random(seedSize)
	return &dataKey{aes: useAES, seed: seed, nonce: random(newAEAD(useAES, seed).NonceSize())}
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	return b
}

// newAEAD takes a key of seedSize. The constructors fail only for other sizes.
func newAEAD(useAES bool, key []byte) (a cipher.AEAD) {
	if useAES {
		block, _ := aes.NewCipher(key)
		a, _ = cipher.NewGCMWithNonceSize(block, aes.BlockSize)
	} else {
		a, _ = chacha20poly1305.NewX(key)
	}
	return a
}

// stream returns the cipher of a block, at its first byte.
func (d *dataKey) stream() cipher.Stream {
	if d.aes {
		block, _ := aes.NewCipher(d.seed) // see newAEAD
		return cipher.NewCTR(block, d.nonce)
	}
	s, _ := chacha20.NewUnauthenticatedCipher(d.seed, d.nonce)
	return s
}

// crypt encrypts or decrypts the beginning of a block in place.
func (d *dataKey) crypt(b []byte) {
	if d != nil {
		d.stream().XORKeyStream(b, b)
	}
}

// seal encrypts a file that is no block.
func (d *dataKey) seal(b []byte) []byte {
	if d == nil {
		return b
	}
	nonce := random(len(d.nonce))
	return newAEAD(d.aes, d.seed).Seal(nonce, nonce, b, nil)
}

// open undoes seal.
func (d *dataKey) open(b []byte) ([]byte, error) {
	if d == nil {
		return b, nil
	}
	n := len(d.nonce)
	if len(b) < n {
		return nil, errors.New("too short to decrypt")
	}
	return newAEAD(d.aes, d.seed).Open(nil, b[:n], b[n:], nil)
}

// derive returns the cipher of one key file.
func derive(useAES bool, key, label string) cipher.AEAD {
	h := hmac.New(sha256.New, []byte(key))
	_, _ = h.Write([]byte(label)) // a hash never fails to write
	return newAEAD(useAES, h.Sum(nil))
}

// wrap returns the content of a key file.
func (k Keys) wrap(d *dataKey, label string) []byte {
	return derive(d.aes, k.Key, label).Seal(slices.Clone(d.nonce), d.nonce, d.seed, nil)
}

// unwrap undoes wrap, with either key.
func (k Keys) unwrap(b []byte, label string) (*dataKey, error) {
	if k.Key == "" {
		return nil, ErrEncrypted
	}
	if len(b) != aesKeyFile && len(b) != chachaKeyFile || bytes.Count(b, []byte{0}) == len(b) {
		return nil, errKeyTorn
	}
	useAES := len(b) == aesKeyFile
	for _, key := range []string{k.Key, k.Previous} {
		a := derive(useAES, key, label)
		n := a.NonceSize()
		if seed, err := a.Open(nil, b[:n], b[n:], nil); err == nil && key != "" {
			return &dataKey{aes: useAES, seed: seed, nonce: b[:n], previous: key != k.Key}, nil
		}
	}
	return nil, errKeyUnfit
}

// A keyFile is the place of a data key.
type keyFile struct {
	keys  Keys // with the cipher that the server expects here
	path  string
	label string // binds the content to this place
}

func (s Stream) keyFile(path, part string) keyFile {
	f := keyFile{path: path, label: s.Account + s.Name + part}
	if s.keys != nil {
		f.keys = *s.keys
	}
	if s.isLog() { // nats-server does not apply its setting of the cipher to these
		f.keys.AES, f.label = false, s.Name+s.Name+part
	}
	return f
}

func (s Stream) metaKey() keyFile { return s.keyFile(filepath.Join(s.Dir, metaKeyFile), "") }

func (s Stream) consumerKey(name string) keyFile {
	return s.keyFile(filepath.Join(s.Dir, consumersDir, name, metaKeyFile), "."+name)
}

func (s Stream) blockKey(b blockFile) keyFile {
	return s.keyFile(strings.TrimSuffix(b.path, blockSuffix)+keySuffix, fmt.Sprintf(":%d", b.index))
}

// read returns nil if there is no such file.
func (f keyFile) read() (d *dataKey, err error) {
	b, err := readFile(f.path, maxMetaFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		d, err = f.keys.unwrap(b, f.label)
	}
	if err != nil && !errors.Is(err, ErrEncrypted) {
		err = fmt.Errorf("key file %s: %w", filepath.Base(f.path), err)
	}
	return d, err
}

// damaged reports whether the file is there and yields no key.
func (f keyFile) damaged() bool {
	_, err := f.read()
	return isKeyDamage(err)
}

// open decrypts a file that is no block.
func (f keyFile) open(b []byte) ([]byte, error) {
	d, err := f.read()
	if err != nil {
		return nil, err
	}
	return d.open(b)
}

// fresh returns a new data key for this place, or nil in a plain store.
func (f keyFile) fresh() *dataKey {
	if f.keys.Key == "" {
		return nil
	}
	return newDataKey(f.keys.AES)
}

// keyFiles yields the places of all data keys. The audit reports directories that cannot be listed.
func (s Stream) keyFiles(yield func(keyFile) bool) {
	if !yield(s.metaKey()) {
		return
	}
	blocks, _ := blockFiles(blockDir(s.Dir))
	for _, b := range blocks {
		if !yield(s.blockKey(b)) {
			return
		}
	}
	consumers, _ := subdirs(filepath.Join(s.Dir, consumersDir))
	for _, c := range consumers {
		if !yield(s.consumerKey(c)) {
			return
		}
	}
}

// locked returns ErrEncrypted if the stream has key files, and the keys fit none of them.
func (s Stream) locked() (err error) {
	if s.metaKey().keys.Key == "" && !hasKeyFile(s.Dir) && !hasKeyFile(blockDir(s.Dir)) {
		return nil // without a look for the key of each block
	}
	for f := range s.keyFiles {
		switch d, errRead := f.read(); {
		case d != nil:
			return nil
		case errors.Is(errRead, ErrEncrypted):
			return errRead
		case errors.Is(errRead, errKeyUnfit):
			err = fmt.Errorf("%w with another key", ErrEncrypted)
		}
	}
	return err
}

func hasKeyFile(dir string) bool {
	found, _ := fs.Glob(os.DirFS(dir), "*"+keySuffix) // the pattern is well-formed
	return len(found) > 0
}
