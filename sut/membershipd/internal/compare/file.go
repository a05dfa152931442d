package compare

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"filippo.io/age"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

const (
	keptDir    = "diverged" // in the data directory
	scryptCost = 14         // 16 MiB; the store's own files are no harder to attack
)

// line is a message in a file.
type line struct {
	server.StoredMsg

	RawSubject []byte `json:"raw_subject,omitempty"` // if it is not UTF-8, which JSON would change
}

func lineOf(m *seam.Message) line {
	l := line{StoredMsg: server.StoredMsg{Subject: strings.Clone(m.Subject), Sequence: m.Seq,
		Header: slices.Clone(m.Header), Data: slices.Clone(m.Body), Time: time.Unix(0, m.Time).UTC()}}
	if !utf8.ValidString(m.Subject) {
		l.RawSubject = []byte(m.Subject)
	}
	return l
}

func (l line) message() *seam.Message {
	return &seam.Message{Subject: cmp.Or(string(l.RawSubject), l.Subject), Header: l.Header, Body: l.Data,
		Seq: l.Sequence, Time: l.Time.UnixNano()}
}

// keptFile is alone below its root. It is zero for none.
type keptFile struct{ root, path string }

func (f keptFile) remove() error { return os.RemoveAll(f.root) }

func (c *Comparer) write(r *replica, from source) (keptFile, error) {
	root := filepath.Join(c.DataDir, keptDir, time.Now().UTC().Format("20060102T150405.000000Z"))
	f, write := keptFile{root, filepath.Join(root, r.asset.Account, r.asset.Stream, "messages.jsonl")}, writeMessages
	if c.Keys.Key != "" {
		f.path, write = f.path+".age", c.writeEncrypted
	}
	if err := errors.Join(durable.MkdirAll(filepath.Dir(root)), os.Mkdir(root, 0o700)); err != nil {
		return keptFile{}, err // another check may own that root
	}
	err := cmp.Or(durable.SyncDir(filepath.Dir(root)),
		c.create(f.path, func(w io.Writer) error { return write(w, from) }))
	if err != nil {
		return keptFile{}, errors.Join(err, f.remove())
	}
	return f, nil
}

// spare keeps a file out of the disk's reserve.
type spare struct {
	io.Writer

	volume func() space.Volume
}

func (s spare) Write(b []byte) (int, error) {
	if v := s.volume(); v.Size > 0 && v.Free-int64(len(b)) < v.Reserve() {
		return 0, errors.New("the disk is too full")
	}
	return s.Writer.Write(b)
}

func (c *Comparer) create(path string, write func(io.Writer) error) error {
	if err := durable.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(spare{f, c.Volume}, fetchBytes)
	return errors.Join(write(w), w.Flush(), f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path)))
}

func (c *Comparer) writeEncrypted(w io.Writer, from source) error {
	to, err := age.NewScryptRecipient(c.Keys.Key)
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

func writeMessages(w io.Writer, from source) error {
	lines := json.NewEncoder(w)
	return from(func(m *seam.Message) error { return lines.Encode(lineOf(m)) })
}

func (c *Comparer) readFile(file keptFile, each func(*seam.Message) error) error {
	f, err := os.Open(file.path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	plain, err := c.decrypt(bufio.NewReader(f))
	for lines := json.NewDecoder(plain); err == nil; {
		var l line
		if err = lines.Decode(&l); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = each(l.message())
		}
	}
	return err
}

func (c *Comparer) decrypt(stored io.Reader) (io.Reader, error) {
	if c.Keys.Key == "" {
		return stored, nil
	}
	key, err := age.NewScryptIdentity(c.Keys.Key)
	if err != nil {
		return nil, err
	}
	return age.Decrypt(stored, key)
}
