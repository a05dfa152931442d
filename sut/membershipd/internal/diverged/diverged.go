// Package diverged saves messages in the data directory before a replica gives them up. An operator reads the files,
// and removes them.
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

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// Name is that of the folder, in the data directory.
const Name = "diverged"

const (
	bufferSize = 1 << 20
	scryptCost = 14 // 16 MiB; the store's own files are no harder to attack
)

// Dir is the folder of one node.
type Dir struct {
	DataDir string
	Key     string // of the store; "" if it is not encrypted

	listed atomic.Pointer[[]string]
}

// Refresh finds the files that the operator has not removed yet.
func (d *Dir) Refresh() {
	paths, _ := fs.Glob(os.DirFS(d.DataDir), Name+"/*/*/*/*") // the pattern is well-formed
	d.listed.Store(&paths)
}

// Files returns what the last Refresh has found, relative to the data directory.
func (d *Dir) Files() []string { return *cmp.Or(d.listed.Load(), new([]string)) }

// A Source calls each for messages in order, until that fails. A message is valid only during the call.
type Source func(each func(*seam.Message) error) error

// Stored yields the messages that a replica has at these sequences.
func Stored(replica seam.Member, at seqset.Set) Source {
	return func(each func(*seam.Message) error) error {
		load := replica.Loader()
		for seq := range at.All {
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

// Line is a message in a file.
type Line struct {
	server.StoredMsg

	RawSubject []byte `json:"raw_subject,omitempty"` // if it is not UTF-8, which JSON would change
}

// LineOf copies a message.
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

// File is alone below its root. It is zero for none.
type File struct{ root, Path string }

// Remove deletes the file and its folders.
func (f File) Remove() error { return os.RemoveAll(f.root) }

// Write makes a new file durable, or leaves none.
func (d *Dir) Write(of seam.Asset, from Source) (File, error) {
	root := filepath.Join(d.DataDir, Name, time.Now().UTC().Format("20060102T150405.000000Z"))
	f, write := File{root, filepath.Join(root, of.Account, of.Stream, "messages.jsonl")}, writeMessages
	if d.Key != "" {
		f.Path, write = f.Path+".age", d.writeEncrypted
	}
	if err := errors.Join(durable.MkdirAll(filepath.Dir(root)), os.Mkdir(root, 0o700)); err != nil {
		return File{}, err // another check may own that root
	}
	err := cmp.Or(durable.SyncDir(filepath.Dir(root)),
		d.create(f.Path, func(w io.Writer) error { return write(w, from) }))
	if err != nil {
		return File{}, errors.Join(err, f.Remove())
	}
	return f, nil
}

// spare keeps a file out of the disk's reserve.
type spare struct {
	io.Writer

	dir string
}

func (s spare) Write(b []byte) (int, error) {
	if v := space.Measure(s.dir); v.Size > 0 && v.Free-int64(len(b)) < v.Reserve() {
		return 0, errors.New("the disk is too full")
	}
	return s.Writer.Write(b)
}

func (d *Dir) create(path string, write func(io.Writer) error) error {
	if err := durable.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(spare{f, d.DataDir}, bufferSize)
	return errors.Join(write(w), w.Flush(), f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path)))
}

func (d *Dir) writeEncrypted(w io.Writer, from Source) error {
	to, err := age.NewScryptRecipient(d.Key)
	if err != nil {
		return err
	}
	to.SetWorkFactor(scryptCost)
	sealed, err := age.Encrypt(w, to)
	if err != nil {
		return err
	}
	return errors.Join(writeMessages(sealed, from), sealed.Close())
}

func writeMessages(w io.Writer, from Source) error {
	lines := json.NewEncoder(w)
	return from(func(m *seam.Message) error { return lines.Encode(LineOf(m)) })
}

// Read calls each for the messages of a file.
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
	key, err := age.NewScryptIdentity(d.Key)
	if err != nil {
		return nil, err
	}
	return age.Decrypt(stored, key)
}
