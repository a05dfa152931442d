// Package store reads and repairs the JetStream file store of a stopped nats-server. It shows which
// messages each replica has in its own files, without asking a leader. Fill, Merge, Cut, Adopt,
// UseSentSnapshot, Unlock, Convert, and the Confirm, Drop and Limits methods write; everything
// else only reads. An encrypted store is opened through [Keys].
//
// It finds the messages as nats-server does when it starts: from index.db if that is current, else
// from the blocks with their tombstones, and then it applies the stream's limits. There is one
// difference. nats-server silently drops the rest of a block after a damaged record. This package
// reports the damage and continues behind it.
//
// The layout of records is the same from nats-server 2.9 to 2.15. The indexes differ:
//
//	2.9   an N.idx for each block; no tombstones, no index.db
//	2.10  index.db version 1
//	2.11  version 2: with the number of TTLs of each block
//	2.12  version 3: with the number of schedules of each block
//	2.15  version 4: with the last block of every subject
package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"time"

	"github.com/minio/highwayhash"
)

// Names that nats-server gives to the parts of a store.
const (
	jetstreamDir = "jetstream"    // below store_dir
	streamsDir   = "streams"      // below an account
	raftDir      = "_js_"         // below the system account: logs of the raft groups
	msgsDir      = "msgs"         // below a stream
	newMsgsDir   = "__new_msgs__" // of an interrupted purge, with the block that replaces msgs
	metaFile     = "meta.inf"
	metaSumFile  = "meta.sum"
	metaKeyFile  = "meta.key" // only where the store is encrypted
	blockSuffix  = ".blk"
	indexFile    = "index.db"
)

// Limits of the files that are read into memory. Those of nats-server are much smaller.
const (
	maxMetaFile  = 16 << 20
	maxIndexFile = 512 << 20
	maxBlockFile = 256 << 20
	maxDecoded   = 64 << 20 // a block after decompression: twice the largest block with the largest record
)

// Errors about a whole store or stream. Damaged blocks are no error, see Copy.Damaged.
var (
	ErrNoStore   = errors.New("there is no JetStream store")
	ErrEncrypted = errors.New("the store is encrypted")
	ErrMeta      = errors.New("the stream's metadata is not readable")
	ErrChanged   = errors.New("the store changed while it was read; is the node still running?")
)

// Config is the part of a stream's configuration, in meta.inf, that decides which messages exist.
type Config struct {
	Name        string        `json:"name"`
	Created     time.Time     `json:"Created"`
	Subjects    []string      `json:"subjects,omitempty"`
	Retention   string        `json:"retention"`
	Storage     string        `json:"storage"`
	Discard     string        `json:"discard"`
	Replicas    int           `json:"num_replicas"`
	MaxMsgs     int64         `json:"max_msgs"`
	MaxBytes    int64         `json:"max_bytes"`
	MaxAge      time.Duration `json:"max_age"`
	MaxMsgsPer  int64         `json:"max_msgs_per_subject"`
	FirstSeq    uint64        `json:"first_seq,omitempty"`
	Compression string        `json:"compression"`
	AllowMsgTTL bool          `json:"allow_msg_ttl,omitempty"`
	MarkerTTL   time.Duration `json:"subject_delete_marker_ttl,omitempty"`
	PersistMode string        `json:"persist_mode,omitempty"`
	// Metadata names the owner of a Raft log, see Owner.
	Metadata map[string]string `json:"metadata,omitempty"`
}

// async reports whether nats-server may acknowledge messages before they are in the stream's files.
// The Raft log has them.
func (c Config) async() bool { return c.Replicas > 1 || c.PersistMode == "async" }

// Stream is the directory of a stream, or of a Raft log, which has the same layout.
type Stream struct {
	Account string
	Name    string // the directory's name, which is the stream's
	Dir     string
	Config  Config
	// Err is the error of reading the metadata: ErrEncrypted, ErrMeta or one of the file system. Read
	// returns it. After ErrMeta, Config has the readable part.
	Err error
	// Open opens a block for reading; nil means os.Open. The file's offset is not used.
	Open func(path string) (*os.File, error) `json:"-"`

	keys *Keys // a pointer, so that printing a stream does not show them
}

// Target returns the stream's name in histories and reports, "ACCOUNT/NAME".
func (s Stream) Target() string { return s.Account + "/" + s.Name }

// Owner returns the Target of the stream that a Raft log belongs to. It is "" for the logs of
// consumers and of the meta group, and for logs from before 2.10.
func (s Stream) Owner() string {
	if m := s.Config.Metadata; m["type"] == "stream" {
		return m["account"] + "/" + m["stream"]
	}
	return ""
}

// Streams lists the streams of all accounts, in order of account and name. root is the server's
// store_dir or the jetstream directory in it. Streams with unreadable metadata have Err set.
func Streams(root string) ([]Stream, error) { return Keys{}.Streams(root) }

// Streams is [Streams] for a store that may be encrypted.
func (k Keys) Streams(root string) ([]Stream, error) { return k.find(root, streamsDir) }

// RaftGroups lists the Raft logs, including that of the meta group. Their Account is the system
// account.
func RaftGroups(root string) ([]Stream, error) { return Keys{}.RaftGroups(root) }

// RaftGroups is [RaftGroups] for a store that may be encrypted.
func (k Keys) RaftGroups(root string) ([]Stream, error) { return k.find(root, raftDir) }

// Find returns the stream "ACCOUNT/NAME", or the Raft log NAME. It returns false if there is none.
func Find(root, target string, log bool) (Stream, bool) { return Keys{}.Find(root, target, log) }

// Find is [Find] for a store that may be encrypted.
func (k Keys) Find(root, target string, log bool) (Stream, bool) {
	base, err := storeBase(root)
	if err != nil {
		return Stream{}, false
	}
	account, name, ok := strings.Cut(target, "/")
	dir := filepath.Join(base, account, streamsDir, name)
	if log {
		found, _ := filepath.Glob(filepath.Join(base, "*", raftDir)) // the pattern is well-formed
		if ok = len(found) == 1; ok {
			account, name, dir = filepath.Base(filepath.Dir(found[0])), target, filepath.Join(found[0], target)
		}
	}
	if !ok || !isName(account) || !isName(name) {
		return Stream{}, false
	}
	if fi, err := os.Stat(dir); err != nil || !fi.IsDir() {
		return Stream{}, false
	}
	return k.open(account, name, dir), true
}

// isName reports whether s names a directory directly, without a path.
func isName(s string) bool {
	return s != "" && s != "." && s != ".." && !strings.ContainsAny(s, `/\`)
}

func (k Keys) find(root, kind string) ([]Stream, error) {
	base, err := storeBase(root)
	if err != nil {
		return nil, err
	}
	accounts, err := subdirs(base)
	if err != nil {
		return nil, fmt.Errorf("list accounts: %w", err)
	}
	var out []Stream
	for _, acc := range accounts {
		names, err := subdirs(filepath.Join(base, acc, kind))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("list streams of account %s: %w", acc, err)
		}
		for _, n := range names {
			if strings.HasPrefix(n, ".") {
				continue // half deleted by the server, or staged by Adopt: its keys and checksums are of another name
			}
			out = append(out, k.open(acc, n, filepath.Join(base, acc, kind, n)))
		}
	}
	return out, nil
}

// storeBase returns the directory with the accounts.
func storeBase(root string) (string, error) {
	below := filepath.Join(root, jetstreamDir)
	if fi, err := os.Stat(below); err == nil && fi.IsDir() {
		return below, nil
	}
	names, err := subdirs(root)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoStore, err)
	}
	if filepath.Base(filepath.Clean(root)) == jetstreamDir {
		return root, nil
	}
	for _, n := range names {
		for _, kind := range []string{streamsDir, raftDir} {
			if fi, err := os.Stat(filepath.Join(root, n, kind)); err == nil && fi.IsDir() {
				return root, nil
			}
		}
	}
	return "", fmt.Errorf("%w below %s", ErrNoStore, root)
}

func subdirs(dir string) ([]string, error) {
	es, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range es {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	sort.Strings(names)
	return names, nil
}

// open reads the metadata of one directory.
func (k Keys) open(account, name, dir string) Stream {
	s := Stream{Account: account, Name: name, Dir: dir, keys: &k}
	s.Config, s.Err = s.readMeta(s.metaKey(), metaFile)
	if s.Err != nil {
		if staged, err := s.readStagedMeta(); err == nil {
			s.Config, s.Err = staged, nil
		}
	}
	s.Config.Name = name
	return s
}

func (s Stream) readMeta(with keyFile, file string) (Config, error) {
	dir, name := s.Dir, s.Name
	key, err := with.read()
	if err != nil {
		return Config{}, cmp.Or(s.checkDecryptable(), fmt.Errorf("%w: %w", ErrMeta, err))
	}
	b, err := readFile(filepath.Join(dir, file), maxMetaFile)
	if err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrMeta, err)
	}
	plain, err := key.open(b)
	if err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrMeta, err)
	}
	var c Config
	if err := json.Unmarshal(plain, &c); err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrMeta, err)
	}
	if c.Name != name {
		return Config{}, fmt.Errorf("%w: the directory %s has the metadata of the stream %q", ErrMeta, name, c.Name)
	}
	sum, err := readFile(filepath.Join(dir, metaSumFile), maxMetaFile)
	if err != nil {
		return c, fmt.Errorf("%w: %w", ErrMeta, err)
	}
	if hex.EncodeToString(checksum(name, b)) != string(bytes.TrimSpace(sum)) {
		return c, fmt.Errorf("%w: checksum of %s is wrong", ErrMeta, metaFile)
	}
	return c, nil
}

// newHash returns nats-server's checksum, whose key is derived from a name.
func newHash(name string) (*highwayhash.Digest64, error) {
	key := sha256.Sum256([]byte(name))
	h, err := highwayhash.NewDigest64(key[:])
	if err != nil {
		return nil, fmt.Errorf("make checksum: %w", err)
	}
	return h, nil
}

// checksum is newHash for a whole file.
func checksum(name string, content []byte) []byte {
	key := sha256.Sum256([]byte(name))
	return binary.LittleEndian.AppendUint64(nil, highwayhash.Sum64(content, key[:]))
}

// readFile reads a whole file of at most limit bytes.
func readFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // opened for reading: nothing can be lost
	return readAll(f, limit, nil)
}

func readAll(f *os.File, limit int64, buf []byte) ([]byte, error) {
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !fi.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", f.Name())
	}
	if fi.Size() > limit {
		return nil, fmt.Errorf("%s has %d bytes, more than any release of nats-server writes", f.Name(), fi.Size())
	}
	if int64(cap(buf)) < fi.Size() {
		buf = make([]byte, fi.Size())
	}
	buf = buf[:fi.Size()]
	if _, err := f.ReadAt(buf, 0); err != nil {
		return nil, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return buf, nil
}
