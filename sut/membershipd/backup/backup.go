// Package backup copies access and streams of a running cluster into one file, and brings them
// back.
//
// The file is a tar archive. Its parts can be used without this package: "nats stream restore"
// reads the folder of a stream, and "membershipd apply" reads access.yaml.
package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/durable"
)

// Parts of a backup. Those of a stream have the names that "nats stream backup" gives them.
const (
	accessPart   = "access.yaml"
	settingsPart = "settings.json"
	manifestPart = "manifest.json" // the last one: without it, the file is not complete
	streamsDir   = "streams/"
	metaPart     = "/backup.json"
	dataPart     = "/stream.arc.s2"
)

const manifestFormat = 1

// manifest lists all other parts.
type manifest struct {
	Format  int               `json:"format"`
	Created time.Time         `json:"created"`
	SHA256  map[string]string `json:"sha256"` // by name of the part
}

// Progress is called with the number of bytes of a stream that were copied so far.
type Progress func(stream string, copied int64)

// Create writes a backup of the named streams, and of users, roles, rooms, members and settings. It
// reads the whole file again before it gives the file its name, so that there is a complete backup
// or none. An older file at that path is replaced.
//
// With recipients the file is encrypted, and only they can read it. Until it is complete, its plain
// text is in a file without a name beside it.
func Create(ctx context.Context, c *control.Client, path string, streams []string, recipients []age.Recipient,
	progress Progress) (*File, error) {
	tmp, err := createTemp(path)
	if err != nil {
		return nil, err
	}
	defer os.Remove(tmp.Name()) //nolint:errcheck // gone after the rename
	if len(recipients) > 0 {
		if err := os.Remove(tmp.Name()); err != nil {
			return nil, errors.Join(err, tmp.Close())
		}
	}
	w := &writer{f: tmp, manifest: manifest{Format: manifestFormat, Created: time.Now().UTC().Truncate(time.Second),
		SHA256: map[string]string{}}}
	err = w.cluster(ctx, c, streams, progress)
	if err := errors.Join(err, tmp.Sync()); err != nil {
		return nil, errors.Join(err, tmp.Close())
	}
	f, err := read(ctx, tmp, nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read the backup again: %w", err), tmp.Close())
	}
	if len(recipients) > 0 {
		err = f.encrypt(path, recipients)
	} else {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, durable.SyncDir(filepath.Dir(path))
}

func createTemp(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // mode 0600
}

func (w *writer) cluster(ctx context.Context, c *control.Client, streams []string, progress Progress) error {
	for _, name := range streams {
		again, err := w.mark()
		if err != nil {
			return err
		}
		if err := insist(ctx, func() error {
			return errors.Join(again(), w.stream(ctx, c, name, progress))
		}); err != nil {
			return fmt.Errorf("stream %s: %w", name, err)
		}
	}
	var access control.File
	var settings []control.Setting
	err := insist(ctx, func() (err error) {
		if access, err = c.Export(ctx); err == nil {
			settings, err = c.List(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	text, err := access.YAML()
	if err != nil {
		return err
	}
	settings = slices.DeleteFunc(settings, func(s control.Setting) bool {
		return strings.HasPrefix(s.Name, control.ReservedPrefix)
	})
	if err := errors.Join(w.add(accessPart, text), w.addJSON(settingsPart, settings)); err != nil {
		return err
	}
	return errors.Join(w.addJSON(manifestPart, w.manifest), w.close())
}

func (w *writer) stream(ctx context.Context, c *control.Client, name string, progress Progress) error {
	if _, err := streamInfo(ctx, c, name); err != nil { // without a stream, the next request gets no answer
		return err
	}
	s, err := openSnapshot(ctx, c, name)
	if err != nil {
		return err
	}
	defer s.close()
	if err := w.addJSON(streamsDir+name+metaPart, s.meta); err != nil {
		return err
	}
	return w.addFrom(streamsDir+name+dataPart, func(out io.Writer) error {
		return s.copy(ctx, out, func(n int64) { progress(name, n) })
	})
}

// File is a backup that was read and checked.
type File struct {
	Created  time.Time         `json:"created"`
	Access   control.File      `json:"-"`
	Settings []control.Setting `json:"-"`
	Streams  []Stream          `json:"streams"`

	f       *os.File
	content *io.SectionReader // of f, decrypted

	recipients []age.Recipient // who can read what a restore saves; nil for everybody
}

// Stream is the copy of a stream.
type Stream struct {
	Name      string   `json:"name"`
	Messages  uint64   `json:"messages"`
	First     uint64   `json:"first_seq"`
	Last      uint64   `json:"last_seq"`
	Consumers []string `json:"consumers,omitempty"` // names of the durable ones

	meta meta
	data *io.SectionReader
}

// String describes the content of the stream.
func (s Stream) String() string {
	return fmt.Sprintf("%d messages (%d to %d), %d consumers", s.Messages, s.First, s.Last, len(s.Consumers))
}

// Open reads a backup. It compares every digest, and reads every message. Identities are needed if
// it is encrypted.
func Open(ctx context.Context, path string, identities ...age.Identity) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := read(ctx, f, identities)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s cannot be restored: %w", path, err), f.Close())
	}
	return b, nil
}

func read(ctx context.Context, f *os.File, identities []age.Identity) (*File, error) {
	content, err := decrypt(f, identities)
	if err != nil {
		return nil, err
	}
	b := &File{f: f, content: content}
	if len(identities) > 0 {
		b.recipients = recipientOf(identities[0])
	}
	return b, b.read(ctx)
}

// Close closes the file.
func (b *File) Close() error { return b.f.Close() }

func (b *File) read(ctx context.Context) error {
	var m manifest
	metas := map[string]meta{}
	found, err := readParts(b.content, func(name string, size int64, r io.Reader) error {
		stream, isStream := strings.CutPrefix(name, streamsDir)
		switch {
		case name == manifestPart:
			return json.NewDecoder(r).Decode(&m)
		case name == settingsPart:
			return json.NewDecoder(r).Decode(&b.Settings)
		case name == accessPart:
			text, err := io.ReadAll(r)
			if err == nil {
				b.Access, err = control.ParseFile(text)
			}
			return err
		case isStream && strings.HasSuffix(name, metaPart):
			var of meta
			err := json.NewDecoder(r).Decode(&of)
			metas[strings.TrimSuffix(stream, metaPart)] = of
			return err
		case isStream && strings.HasSuffix(name, dataPart):
			at, err := b.content.Seek(0, io.SeekCurrent)
			if err != nil {
				return err
			}
			s := Stream{Name: strings.TrimSuffix(stream, dataPart), data: io.NewSectionReader(b.content, at, size)}
			s.meta = metas[s.Name]
			err = s.check(ctx, r)
			b.Streams = append(b.Streams, s)
			return err
		}
		return errors.New("unknown part")
	})
	switch {
	case err != nil:
		return err
	case m.Format == 0:
		return errors.New("it has no manifest: the file is cut short, or not a backup")
	case m.Format != manifestFormat:
		return fmt.Errorf("it has format %d, and this membershipd reads %d", m.Format, manifestFormat)
	}
	b.Created = m.Created
	delete(found, manifestPart)
	for _, name := range slices.Sorted(maps.Keys(m.SHA256)) {
		if found[name] != m.SHA256[name] {
			return fmt.Errorf("%s is damaged or missing", name)
		}
	}
	if len(found) != len(m.SHA256) {
		return errors.New("it has parts that the manifest does not list")
	}
	return nil
}
