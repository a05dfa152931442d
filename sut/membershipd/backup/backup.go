package backup

import (
	"cmp"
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
	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/control"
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

// Formats of the manifest. An incomplete backup has its own, so that releases which know nothing of
// missing parts do not call it complete.
const (
	manifestFormat   = 1
	incompleteFormat = 2
)

// manifest lists all other parts.
type manifest struct {
	Format   int               `json:"format"`
	Created  time.Time         `json:"created"`
	SHA256   map[string]string `json:"sha256"`             // by name of the part
	Messages map[string]uint64 `json:"messages,omitempty"` // by stream; older releases did not count
	Missing  []Missing         `json:"missing,omitempty"`
	Partial  bool              `json:"partial,omitempty"` // see [File.Partial]; older releases did not record it
}

// Request says what to save. Users, roles, rooms, members and settings are always saved.
type Request struct {
	Streams    []string // by name; it is an error if one does not exist
	AllStreams bool
	// Recipients are those who can read the file; without any it is not encrypted.
	Recipients []age.Recipient
	// Wait is how long to try again what fails, for all streams together; 0 for 30 seconds.
	Wait time.Duration

	whole bool // a complete backup or none
}

// Create is like [Save], but writes a complete backup of the named streams or none.
func Create(ctx context.Context, c *control.Client, path string, streams []string, recipients []age.Recipient,
	progress Progress) (*File, error) {
	return Save(ctx, c, path, Request{Streams: streams, Recipients: recipients, whole: true}, progress)
}

// Save writes a backup of all that can be saved. The rest is in [File.Missing], and is no error. It
// reads everything back before it gives the file its name. An error of the disk ends it at once.
//
// A complete backup replaces an older file at that path. An incomplete one does not: it gets
// ".incomplete" into its name, as it always does at a path from [NewPath]. See [File.Path].
// A backup of named streams refuses to replace a backup that may have other streams.
func Save(ctx context.Context, c *control.Client, path string, r Request, progress Progress) (*File, error) {
	r.Wait = cmp.Or(r.Wait, electionTime)
	recipients := r.Recipients
	if !r.AllStreams {
		if err := checkReplaceable(path, r.Streams); err != nil && !r.whole {
			return nil, err
		}
		recipients = withSelectionStanza(recipients, r.Streams)
	}
	tmp, err := createTemp(path)
	if err != nil {
		return nil, err
	}
	defer os.Remove(tmp.Name()) //nolint:errcheck // gone after the rename
	scratch := scratchFile{file: tmp}
	if len(recipients) > 0 {
		if scratch, err = newEncryptedScratch(tmp); err == nil {
			err = os.Remove(tmp.Name()) // nobody can read it after a kill
		}
		if err != nil {
			return nil, errors.Join(err, tmp.Close())
		}
	}
	w := &writer{f: scratch, manifest: manifest{Format: manifestFormat, Created: time.Now().UTC(),
		SHA256: map[string]string{}, Messages: map[string]uint64{}, Partial: !r.AllStreams}}
	saved := checked{streams: map[string]Stream{}, digests: map[string]string{}}
	err = saving{w, c, newClusterClient(c), r, progress, saved}.run(ctx)
	if missing := w.manifest.Missing; err == nil && len(missing) > 0 {
		if path = incompletePath(path); r.whole {
			err = errors.New(join(missing))
		}
	}
	var size int64
	if err == nil {
		size, err = scratch.offset()
	}
	if err == nil {
		err = tmp.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, tmp.Close())
	}
	f := &File{f: tmp, content: io.NewSectionReader(scratch, 0, size)}
	if err := f.read(ctx, saved); err != nil {
		return nil, errors.Join(fmt.Errorf("read the backup again: %w", err), tmp.Close())
	}
	if len(recipients) > 0 {
		err = f.encrypt(ctx, path, recipients)
	} else {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	f.Path = path
	return f, durable.SyncDir(filepath.Dir(path))
}

func createTemp(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // mode 0600
}

// File is a backup that was read and checked.
type File struct {
	Created  time.Time         `json:"created"`
	Access   control.File      `json:"-"`
	Settings []control.Setting `json:"-"`
	Streams  []Stream          `json:"streams"`
	Missing  []Missing         `json:"missing,omitempty"` // what could not be saved
	Path     string            `json:"path"`
	// Partial means that only some streams were asked for. What was asked for but could not be saved is in Missing.
	Partial bool `json:"partial,omitempty"`

	savedAt time.Time // Created, with the fraction of a second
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
	// Expired is how many of the messages have outlived their TTL or the stream's max_age. A restore
	// does not bring them back.
	Expired uint64 `json:"expired,omitempty"`

	digest string // of its parts in the file; "" if it is not of a file

	meta   meta
	extras snapshotExtras
	data   *io.SectionReader
	edit   func(e entry, add func(entry) error) error // changes data on its way to the server; may be nil

	config        config
	state         state  // when the copy began
	maxMsgSize    int64  // bytes of a message with its headers
	consumerCount int    // with the ephemeral ones
	counted       bool   // the manifest confirms Messages
	ignoredTTLs   uint64 // messages with a TTL that does not count in this stream
	mirroredUpTo  uint64 // the last sequence of its mirrors in the same backup
	withoutMaxAge bool   // it must be restored without max_age
}

// String describes the content of the stream.
func (s Stream) String() string {
	text := fmt.Sprintf("%d %s (%d to %d), %s", s.Messages, english.PluralWord(int(s.Messages), "message", ""),
		s.First, s.Last, english.Plural(len(s.Consumers), "consumer", ""))
	if s.Expired > 0 {
		text += fmt.Sprintf("; %d of the messages %s expired and will not be restored", s.Expired,
			english.PluralWord(int(s.Expired), "has", "have"))
	}
	if s.Messages < s.state.Messages {
		text += fmt.Sprintf("; it had %d more when its copy began", s.state.Messages-s.Messages)
	}
	return text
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
	b.Path = path
	return b, nil
}

// checked are the streams that were read back while they were saved, by the name of their part.
type checked struct {
	streams map[string]Stream
	digests map[string]string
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
	return b, b.read(ctx, checked{})
}

// Close closes the file.
func (b *File) Close() error { return b.f.Close() }

func (b *File) read(ctx context.Context, known checked) error {
	var m manifest
	metas := map[string]savedMeta{}
	content := beginPass(ctx, "reading", b.content.Size(), nil).trackReads("", b.content)
	found, err := readParts(content, known.digests, func(name string, size int64, r io.Reader) error {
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
			var of savedMeta
			err := json.NewDecoder(r).Decode(&of)
			metas[strings.TrimSuffix(stream, metaPart)] = of
			return err
		case isStream && strings.HasSuffix(name, dataPart):
			at, err := content.Seek(0, io.SeekCurrent)
			if err != nil {
				return err
			}
			s, ok := known.streams[name]
			s.Name, s.data = strings.TrimSuffix(stream, dataPart), io.NewSectionReader(b.content, at, size)
			s.meta, s.extras = metas[s.Name].meta, metas[s.Name].Extras
			if !ok {
				err = s.check(ctx, r, nil)
			}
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
	case m.Format != manifestFormat && m.Format != incompleteFormat:
		return fmt.Errorf("it has format %d, and this membershipd reads up to %d", m.Format, incompleteFormat)
	case (m.Format == incompleteFormat) != (len(m.Missing) > 0):
		return errors.New("its manifest is damaged")
	}
	b.Created, b.savedAt = m.Created.Truncate(time.Second), m.Created
	b.Missing, b.Partial = m.Missing, m.Partial
	delete(found, manifestPart)
	for _, name := range slices.Sorted(maps.Keys(m.SHA256)) {
		if found[name] != m.SHA256[name] {
			return fmt.Errorf("%s is damaged or missing", name)
		}
	}
	if len(found) != len(m.SHA256) {
		return errors.New("it has parts that the manifest does not list")
	}
	for i, s := range b.Streams {
		saved, counted := m.Messages[s.Name]
		if counted && saved != s.Messages {
			return fmt.Errorf("stream %s has %s, but %s saved", s.Name, english.Plural(int(s.Messages), "message", ""),
				english.Plural(int(saved), "was", "were"))
		}
		b.Streams[i].counted = counted
		b.Streams[i].digest = found[streamsDir+s.Name+metaPart] + found[streamsDir+s.Name+dataPart]
	}
	slices.SortFunc(b.Streams, func(a, b Stream) int { return strings.Compare(a.Name, b.Name) })
	return nil
}
