// Package diverged quarantines messages: it saves them in the data directory before a replica gives them up, so that
// an operator can inspect and republish them.
//
// Each call of Dir.Write creates one file, with one JSON message per line:
//
//	diverged/TIMESTAMP/ACCOUNT/STREAM/messages.jsonl
//
// If the store is encrypted, the file is encrypted with age, using the store's key as the passphrase, and its name
// ends in ".age". The node's status reports each file until the operator removes it. Package compare also uses such
// a file as temporary storage when it merges replicas.
package diverged

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"filippo.io/age"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// Name is the name of the quarantine directory within the data directory.
const Name = "diverged"

const (
	bufferSize       = 1 << 20
	scryptWorkFactor = 14 // takes 16 MiB; the store's own files are no harder to attack
)

// Dir is a node's quarantine directory.
type Dir struct {
	DataDir string
	Key     string // the store's encryption key; "" if the store is not encrypted

	files atomic.Pointer[[]string]
}

// Refresh rereads the list that Files returns.
func (d *Dir) Refresh() {
	paths, _ := fs.Glob(os.DirFS(d.DataDir), Name+"/*/*/*/*") // the pattern is well-formed
	d.files.Store(&paths)
}

// Files returns the quarantine files as of the last Refresh, with paths relative to the data directory.
func (d *Dir) Files() []string {
	if files := d.files.Load(); files != nil {
		return *files
	}
	return nil
}

// A Source calls each for a series of messages in sequence order, and stops at the first error. A message is valid
// only during the call.
type Source func(each func(*seam.Message) error) error

// StoredMessages returns a Source of the messages that this node's replica of a stream has at seqs. It skips the
// sequences that the replica lacks.
func StoredMessages(replica seam.Member, seqs seqset.Set) Source {
	return func(each func(*seam.Message) error) error {
		load := replica.Loader()
		for seq := range seqs.All {
			m, err := load(seq)
			if m != nil {
				err = each(m)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// A Line is one message in a quarantine file.
type Line struct {
	server.StoredMsg

	RawSubject []byte `json:"raw_subject,omitempty"` // set if the subject is not UTF-8, which JSON would corrupt
}

// LineOf returns a Line with a copy of m's data.
func LineOf(m *seam.Message) Line {
	l := Line{StoredMsg: server.StoredMsg{Subject: strings.Clone(m.Subject), Sequence: m.Seq,
		Header: slices.Clone(m.Header), Data: slices.Clone(m.Body), Time: time.Unix(0, m.Time).UTC()}}
	if !utf8.ValidString(m.Subject) {
		l.RawSubject = []byte(m.Subject)
	}
	return l
}

// Message is the reverse of [LineOf].
func (l Line) Message() *seam.Message {
	return &seam.Message{Subject: cmp.Or(string(l.RawSubject), l.Subject), Header: l.Header, Body: l.Data,
		Seq: l.Sequence, Time: l.Time.UnixNano()}
}

// A File is a quarantine file. root is its timestamp directory, which holds no other file. The zero File stands for
// no file.
type File struct{ root, Path string }

// Remove deletes the file and its directories. It does nothing for the zero File.
func (f File) Remove() error { return os.RemoveAll(f.root) }

// Write saves a stream's messages in a new file, and syncs it. asset names the account and the stream. On failure
// Write leaves no file behind.
func (d *Dir) Write(asset seam.Asset, from Source) (File, error) {
	root := filepath.Join(d.DataDir, Name, time.Now().UTC().Format("20060102T150405.000000Z"))
	f := File{root: root, Path: filepath.Join(root, asset.Account, asset.Stream, "messages.jsonl")}
	write := writeMessages
	if d.Key != "" {
		f.Path = f.Path + ".age"
		write = d.writeEncrypted
	}
	if err := errors.Join(durable.MkdirAll(filepath.Dir(root)), os.Mkdir(root, 0o700)); err != nil {
		return File{}, err // do not remove root: a concurrent Write may own it
	}
	if err := durable.SyncDir(filepath.Dir(root)); err != nil {
		return File{}, errors.Join(err, f.Remove())
	}
	if err := d.create(f.Path, func(w io.Writer) error { return write(w, from) }); err != nil {
		return File{}, errors.Join(err, f.Remove())
	}
	return f, nil
}

// A reserveGuard is a Writer that fails rather than use the disk space reserved for writes that a node cannot
// refuse.
type reserveGuard struct {
	io.Writer

	dir string
}

func (s reserveGuard) Write(b []byte) (int, error) {
	volume := space.Measure(s.dir)
	measured := volume.Size > 0
	if measured && volume.Free-int64(len(b)) < volume.Reserve() {
		return 0, errors.New("the disk is too full")
	}
	return s.Writer.Write(b)
}

// create makes a new file with the output of write, and syncs the file and its directory.
func (d *Dir) create(path string, write func(io.Writer) error) error {
	if err := durable.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(reserveGuard{Writer: f, dir: d.DataDir}, bufferSize)
	return errors.Join(write(w), w.Flush(), f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path)))
}

func (d *Dir) writeEncrypted(w io.Writer, from Source) error {
	recipient, err := age.NewScryptRecipient(d.Key)
	if err != nil {
		return err
	}
	recipient.SetWorkFactor(scryptWorkFactor)
	encrypted, err := age.Encrypt(w, recipient)
	if err != nil {
		return err
	}
	return errors.Join(writeMessages(encrypted, from), encrypted.Close())
}

func writeMessages(w io.Writer, from Source) error {
	lines := json.NewEncoder(w)
	return from(func(m *seam.Message) error { return lines.Encode(LineOf(m)) })
}

// Read calls each for every message in a file, and stops at the first error.
func (d *Dir) Read(file File, each func(*seam.Message) error) error {
	f, err := os.Open(file.Path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	plain, err := d.decrypt(bufio.NewReader(f))
	for lines := json.NewDecoder(plain); err == nil; {
		var l Line
		if err = lines.Decode(&l); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = each(l.Message())
		}
	}
	return err
}

func (d *Dir) decrypt(stored io.Reader) (io.Reader, error) {
	if d.Key == "" {
		return stored, nil
	}
	identity, err := age.NewScryptIdentity(d.Key)
	if err != nil {
		return nil, err
	}
	return age.Decrypt(stored, identity)
}
