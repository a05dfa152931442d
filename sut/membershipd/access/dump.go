package access

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"strconv"
	"strings"
	"time"
)

// ErrDamaged means that the index on disk is not what was written. None of it is used.
var ErrDamaged = errors.New("damaged")

// Lineage holds the creation time of each bucket's stream. It tells a stream from a new one of the
// same name.
type Lineage [NumBuckets]string

// Header is the first line of a snapshot.
type Header struct {
	Schema     int       `json:"schema"`
	Generation uint64    `json:"generation"` // the snapshot continues in the journals from this generation on
	Saved      time.Time `json:"saved"`
	Revisions  Revisions `json:"revisions"`
	Lineage    Lineage   `json:"lineage"`
}

// A snapshot is text. The last line is the checksum of all others:
//
//	<header as JSON>
//	<bucket> <revision> <key> <record as JSON, or nothing if it was deleted>
//	quarantined <bucket> <revision> <key> <quoted reason>
//	<checksum>
const (
	quarantinedWord = "quarantined"
	checksumPrefix  = "sha256 "
	maxSnapshotLine = MaxRecord + 1024
)

// dumped is a record on its way to a snapshot.
type dumped struct {
	bucket   Bucket
	key      string
	revision uint64
	value    any    // nil for a deleted record
	why      string // of a quarantined record
}

// dump copies the records under the lock, and encodes them after it.
func (x *Index) dump() (Revisions, []dumped) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	all := make([]dumped, 0, len(x.users)+len(x.roles)+len(x.rooms)+len(x.rights))
	for _, u := range x.users {
		all = append(all, dumped{bucket: Users, key: u.Name, revision: u.revision, value: u.User})
	}
	for key, b := range x.bindings {
		all = append(all, dumped{bucket: Users, key: key, revision: b.revision, value: b.BindingRecord})
	}
	for key, revision := range x.unread {
		all = append(all, dumped{bucket: Users, key: key, revision: revision})
	}
	for _, r := range x.roles {
		if r.revision > 0 {
			all = append(all, dumped{bucket: Roles, key: r.Name, revision: r.revision, value: r.record()})
		}
	}
	for _, r := range x.rooms {
		all = append(all, dumped{bucket: Rooms, key: r.Name, revision: r.revision, value: r.Room})
	}
	for name, rooms := range x.rights {
		for room, g := range rooms {
			m := Member{Schema: Schema, Room: room, User: name, Level: g.level, RoomGeneration: g.room,
				UserGeneration: g.user}
			all = append(all, dumped{bucket: Members, key: MemberKey(room, name), revision: 1, value: m})
		}
	}
	for b, keys := range x.deleted {
		for key, revision := range keys {
			all = append(all, dumped{bucket: Bucket(b), key: key, revision: revision})
		}
	}
	for b, byKey := range x.quarantine {
		for _, q := range byKey {
			all = append(all, dumped{bucket: b, key: q.Key, revision: q.Revision, why: q.Why})
		}
	}
	return x.revisions, all
}

// WriteSnapshot writes the whole index. It fills in the header's schema, time and revisions.
func (x *Index) WriteSnapshot(out io.Writer, h Header) error {
	revisions, all := x.dump()
	h.Schema, h.Saved, h.Revisions = Schema, time.Now().UTC(), revisions
	sum := sha256.New()
	w := bufio.NewWriterSize(io.MultiWriter(out, sum), 1<<16)
	head, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("encode the header: %w", err)
	}
	_, _ = w.Write(append(head, '\n')) // Flush returns the first error
	for _, d := range all {
		if err := d.write(w); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return fmt.Errorf("write the snapshot: %w", err)
	}
	if _, err := io.WriteString(out, checksumPrefix+hex.EncodeToString(sum.Sum(nil))+"\n"); err != nil {
		return fmt.Errorf("write the snapshot: %w", err)
	}
	return nil
}

func (d dumped) write(w io.Writer) error {
	if d.why != "" {
		_, err := fmt.Fprintf(w, "%s %s %d %s %q\n", quarantinedWord, d.bucket, d.revision, d.key, d.why)
		return err
	}
	var value []byte
	var err error
	if d.value != nil {
		if value, err = json.Marshal(d.value); err != nil {
			return fmt.Errorf("encode %s %s: %w", d.bucket, d.key, err)
		}
	}
	_, err = fmt.Fprintf(w, "%s %d %s %s\n", d.bucket, d.revision, d.key, value)
	return err
}

// ReadSnapshot reads a whole snapshot or nothing.
func ReadSnapshot(in io.Reader) (*Index, Header, error) {
	sum := sha256.New()
	sc := bufio.NewScanner(in)
	sc.Buffer(make([]byte, 1<<16), maxSnapshotLine)
	var h Header
	if !sc.Scan() {
		return nil, h, fmt.Errorf("snapshot: %w: no header", ErrDamaged)
	}
	if err := json.Unmarshal(sc.Bytes(), &h); err != nil {
		return nil, h, fmt.Errorf("snapshot: %w: header: %w", ErrDamaged, err)
	}
	if h.Schema != Schema {
		return nil, h, fmt.Errorf("snapshot: %w: schema %d, but this build knows %d", ErrInvalid, h.Schema, Schema)
	}
	addLine(sum, sc.Bytes())
	x := NewIndex()
	for sc.Scan() {
		line := sc.Bytes()
		if want, ok := bytes.CutPrefix(line, []byte(checksumPrefix)); ok {
			return x.finish(h, string(want), sum, sc)
		}
		addLine(sum, line)
		if err := x.addLine(string(line)); err != nil {
			return nil, h, err
		}
	}
	return nil, h, fmt.Errorf("snapshot: %w: the checksum is missing (%w)", ErrDamaged,
		errors.Join(sc.Err(), io.ErrUnexpectedEOF))
}

func addLine(sum hash.Hash, line []byte) {
	_, _ = sum.Write(line) // a hash takes every write
	_, _ = sum.Write([]byte{'\n'})
}

func (x *Index) finish(h Header, want string, sum hash.Hash, sc *bufio.Scanner) (*Index, Header, error) {
	if got := hex.EncodeToString(sum.Sum(nil)); got != want {
		return nil, h, fmt.Errorf("snapshot: %w: the checksum is %s, not %q", ErrDamaged, got, want)
	}
	if sc.Scan() {
		return nil, h, fmt.Errorf("snapshot: %w: data follows the checksum", ErrDamaged)
	}
	x.revisions = h.Revisions
	return x, h, nil
}

func (x *Index) addLine(line string) error {
	word, rest, _ := strings.Cut(line, " ")
	quarantined := word == quarantinedWord
	if quarantined {
		word, rest, _ = strings.Cut(rest, " ")
	}
	b, ok := bucketOf(word)
	revision, rest2, ok2 := strings.Cut(rest, " ")
	key, value, ok3 := strings.Cut(rest2, " ")
	n, err := strconv.ParseUint(revision, 10, 64)
	if !ok || !ok2 || !ok3 || err != nil || key == "" {
		return fmt.Errorf("snapshot: %w: a line is not a record", ErrDamaged)
	}
	if !quarantined {
		x.apply(Record{Bucket: b, Key: key, Revision: n, Value: []byte(value)})
		return nil
	}
	why, err := strconv.Unquote(value)
	if err != nil || why == "" {
		return fmt.Errorf("snapshot: %w: a line is not a record", ErrDamaged)
	}
	if IsBinding(b, key) { // perhaps by a release without bindings, which found it on this disk
		x.unread[key] = n
		return nil
	}
	if b == Roles && !reservedRole(key) {
		delete(x.roles, key) // a built-in role does not stand in for it
		x.unreadRoles[key] = true
	}
	x.quarantine[b][key] = Quarantine{Bucket: b, Key: key, Revision: n, Why: why}
	return nil
}

func bucketOf(word string) (Bucket, bool) {
	for b := range Bucket(NumBuckets) {
		if b.String() == word {
			return b, true
		}
	}
	return 0, false
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A journal is text with a line for each record:
//
//	<crc32c of the rest> <bucket> <revision> <quoted key> <quoted value>
func appendJournal(buf []byte, r Record) []byte {
	line := fmt.Appendf(nil, "%s %d %q %q", r.Bucket, r.Revision, r.Key, r.Value)
	return fmt.Appendf(buf, "%08x %s\n", crc32.Checksum(line, castagnoli), line)
}

// parseJournal reads the records of a journal. good is the length of its intact part. A last line
// without its end is the write during which the node died; no caller was told that it succeeded. Any
// other broken line is damage: it may have taken someone's rights away.
func parseJournal(text []byte) (records []Record, good int, err error) {
	for good < len(text) {
		end := bytes.IndexByte(text[good:], '\n')
		if end < 0 {
			if _, err := parseJournalLine(string(text[good : len(text)-1])); err == nil {
				return nil, 0, fmt.Errorf("journal: %w at byte %d: not the end of a line", ErrDamaged, len(text)-1)
			}
			return records, good, nil
		}
		r, err := parseJournalLine(string(text[good : good+end]))
		if err != nil {
			return nil, 0, fmt.Errorf("journal: %w at byte %d: %w", ErrDamaged, good, err)
		}
		records = append(records, r)
		good += end + 1
	}
	return records, good, nil
}

func parseJournalLine(line string) (Record, error) {
	var sum uint32
	crc, rest, _ := strings.Cut(line, " ")
	n, err := strconv.ParseUint(crc, 16, 32)
	if sum = uint32(n); err != nil || len(crc) != 8 || crc32.Checksum([]byte(rest), castagnoli) != sum {
		return Record{}, errors.New("wrong checksum")
	}
	word, rest, _ := strings.Cut(rest, " ")
	b, ok := bucketOf(word)
	revision, rest, _ := strings.Cut(rest, " ")
	rev, err := strconv.ParseUint(revision, 10, 64)
	if !ok || err != nil {
		return Record{}, errors.New("not a record")
	}
	quoted, err := strconv.QuotedPrefix(rest)
	if err != nil {
		return Record{}, errors.New("the key is not quoted")
	}
	key, err1 := strconv.Unquote(quoted)
	value, err2 := strconv.Unquote(strings.TrimPrefix(rest[len(quoted):], " "))
	if err := errors.Join(err1, err2); err != nil {
		return Record{}, fmt.Errorf("the value is not quoted: %w", err)
	}
	return Record{Bucket: b, Key: key, Revision: rev, Value: []byte(value)}, nil
}
