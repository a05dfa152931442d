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

// This file reimplements nats-server's encryption at rest, so that a store's files can be verified and repaired
// without the server. It must match the server's jsKeyGen, fileStore.genEncryptionKeys, genEncryptionKey and
// genBlockEncryptionKey.

// Keys are nats-server's settings for encryption at rest. The zero value is for an unencrypted store.
//
// The configured key encrypts only the key files. Each key file holds a random data key, which in turn encrypts
// the files next to it:
//
//	key file        encrypts                  with
//	meta.key        meta.inf, msgs/index.db   an AEAD
//	obs/C/meta.key  meta.inf, o.dat           an AEAD
//	msgs/N.key      N.blk                     a stream cipher, after compression
//
// Files without a key file are unencrypted. One store can mix unencrypted files, both keys and both ciphers.
type Keys struct {
	Key      string `json:"-"` // jetstream.key
	Previous string `json:"-"` // jetstream.prev_key
	AES      bool   // jetstream.cipher is AES, not ChaCha; it matters only for writing
}

// String keeps the keys out of logs.
func (Keys) String() string { return "(hidden)" }

// A key file consists of a nonce, the encrypted data key (the seed) and an authentication tag. The two ciphers have
// different nonce sizes, so the file's size identifies the cipher.
const (
	keySuffix         = ".key"
	seedSize          = 32
	aesKeyFileSize    = aes.BlockSize + seedSize + chacha20poly1305.Overhead
	chachaKeyFileSize = chacha20.NonceSizeX + seedSize + chacha20poly1305.Overhead
)

var (
	errKeyMissing = errors.New("it is missing")
	errKeyTorn    = errors.New("it has the wrong size or contains only zeros")
	// errKeyMismatch means that a key file is either damaged or encrypted with another key. The file alone cannot show
	// which; see keyCheck.
	errKeyMismatch = errors.New("it does not decrypt")
)

// isKeyDamage reports whether err means that a key file is missing or unusable, as opposed to an I/O error or a store
// for which no key is configured.
func isKeyDamage(err error) bool {
	return errors.Is(err, errKeyMissing) || errors.Is(err, errKeyTorn) || errors.Is(err, errKeyMismatch)
}

// A dataKey is the decrypted content of a key file. A nil *dataKey stands for unencrypted files: crypt, seal and open
// then leave the data unchanged.
type dataKey struct {
	aes         bool
	seed, nonce []byte
	previous    bool // the key file is encrypted with Keys.Previous
}

func newDataKey(useAES bool) *dataKey {
	seed := randomBytes(seedSize)
	return &dataKey{aes: useAES, seed: seed, nonce: randomBytes(newAEAD(useAES, seed).NonceSize())}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	return b
}

// newAEAD returns AES-GCM or XChaCha20-Poly1305. key must have seedSize bytes; the constructors fail only for other
// sizes, so their errors are ignored.
func newAEAD(useAES bool, key []byte) (a cipher.AEAD) {
	if useAES {
		block, _ := aes.NewCipher(key)
		a, _ = cipher.NewGCMWithNonceSize(block, aes.BlockSize)
	} else {
		a, _ = chacha20poly1305.NewX(key)
	}
	return a
}

// stream returns the stream cipher for a block, positioned at the block's first byte.
func (d *dataKey) stream() cipher.Stream {
	if d.aes {
		block, _ := aes.NewCipher(d.seed) // see newAEAD
		return cipher.NewCTR(block, d.nonce)
	}
	s, _ := chacha20.NewUnauthenticatedCipher(d.seed, d.nonce)
	return s
}

// crypt encrypts or decrypts b in place. b must begin at the first byte of a block.
func (d *dataKey) crypt(b []byte) {
	if d != nil {
		d.stream().XORKeyStream(b, b)
	}
}

// seal encrypts and authenticates the content of a metadata, index or consumer state file.
func (d *dataKey) seal(b []byte) []byte {
	if d == nil {
		return b
	}
	nonce := randomBytes(len(d.nonce))
	return newAEAD(d.aes, d.seed).Seal(nonce, nonce, b, nil)
}

// open verifies and decrypts content that seal has encrypted.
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

// keyFileCipher derives the cipher for one key file from a configured key and the file's label. Like the server's
// jsKeyGen, it uses the HMAC-SHA256 of the label as the cipher's key.
func keyFileCipher(useAES bool, key, label string) cipher.AEAD {
	h := hmac.New(sha256.New, []byte(key))
	_, _ = h.Write([]byte(label)) // a hash never fails to write
	return newAEAD(useAES, h.Sum(nil))
}

// wrap encrypts d with k.Key, and returns the content of the key file with the given label.
func (k Keys) wrap(d *dataKey, label string) []byte {
	return keyFileCipher(d.aes, k.Key, label).Seal(slices.Clone(d.nonce), d.nonce, d.seed, nil)
}

// unwrap decrypts the content of a key file with k.Key or k.Previous. It returns ErrEncrypted if k has no key.
func (k Keys) unwrap(b []byte, label string) (*dataKey, error) {
	if k.Key == "" {
		return nil, ErrEncrypted
	}
	validSize := len(b) == aesKeyFileSize || len(b) == chachaKeyFileSize
	allZero := bytes.Count(b, []byte{0}) == len(b)
	if !validSize || allZero {
		return nil, errKeyTorn
	}
	useAES := len(b) == aesKeyFileSize
	for _, key := range []string{k.Key, k.Previous} {
		aead := keyFileCipher(useAES, key, label)
		nonceSize := aead.NonceSize()
		// An empty Previous means that there is no previous key, so it must not count as a match.
		if seed, err := aead.Open(nil, b[:nonceSize], b[nonceSize:], nil); err == nil && key != "" {
			return &dataKey{aes: useAES, seed: seed, nonce: b[:nonceSize], previous: key != k.Key}, nil
		}
	}
	return nil, errKeyMismatch
}

// A keyFile is the location of a data key, with what is needed to decrypt it. The file may not exist.
type keyFile struct {
	keys  Keys // AES is set to the cipher that the server expects for this file
	path  string
	label string // input to the key derivation, so the file does not decrypt for another stream or block
}

// keyFile returns the stream's key file at path. labelSuffix distinguishes the key files of consumers and blocks.
func (s Stream) keyFile(path, labelSuffix string) keyFile {
	f := keyFile{path: path, label: s.Account + s.Name + labelSuffix}
	if s.keys != nil {
		f.keys = *s.keys
	}
	// nats-server creates the store of a Raft log without the configured cipher, and passes the group's name to
	// jsKeyGen in place of an account. The label therefore has that name twice.
	if s.isLog() {
		f.keys.AES = false
		f.label = s.Name + s.Name + labelSuffix
	}
	return f
}

func (s Stream) metaKey() keyFile { return s.keyFile(filepath.Join(s.Dir, metaKeyFile), "") }

func (s Stream) consumerKey(name string) keyFile {
	return s.keyFile(filepath.Join(s.Dir, consumersDir, name, metaKeyFile), "."+name)
}

func (s Stream) blockKey(b blockFile) keyFile {
	return s.keyFile(strings.TrimSuffix(b.path, blockSuffix)+keySuffix, fmt.Sprintf(":%d", b.number))
}

// read returns the data key, or nil and no error if the key file does not exist.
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

// damaged reports whether the key file exists, but is torn or does not decrypt.
func (f keyFile) damaged() bool {
	_, err := f.read()
	return isKeyDamage(err)
}

// open reads the data key, and decrypts the content of a metadata, index or consumer state file with it.
func (f keyFile) open(b []byte) ([]byte, error) {
	d, err := f.read()
	if err != nil {
		return nil, err
	}
	return d.open(b)
}

// newKey returns a random data key for this file's cipher, or nil in an unencrypted store. It writes nothing.
func (f keyFile) newKey() *dataKey {
	if f.keys.Key == "" {
		return nil
	}
	return newDataKey(f.keys.AES)
}

// keyFiles yields the key files of the stream's metadata, blocks and consumers, whether they exist or not. It skips
// directories that cannot be listed, which [Stream.Audit] reports.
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

// checkDecryptable returns an error that wraps ErrEncrypted if the stream has key files and the configured keys decrypt
// none of them. One key file that decrypts is enough to return nil.
func (s Stream) checkDecryptable() (err error) {
	if s.metaKey().keys.Key == "" && !hasKeyFile(s.Dir) && !hasKeyFile(blockDir(s.Dir)) {
		return nil // unencrypted; this avoids trying to open a key file for every block
	}
	for f := range s.keyFiles {
		switch d, errRead := f.read(); {
		case d != nil:
			return nil
		case errors.Is(errRead, ErrEncrypted):
			return errRead
		case errors.Is(errRead, errKeyMismatch):
			err = fmt.Errorf("%w with another key", ErrEncrypted)
		}
	}
	return err
}

func hasKeyFile(dir string) bool {
	found, _ := fs.Glob(os.DirFS(dir), "*"+keySuffix) // the pattern is well-formed
	return len(found) > 0
}
