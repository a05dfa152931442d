package access

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/internal/atomicfile"
)

const (
	snapshotFile  = "snapshot"
	journalPrefix = "journal."
	confirmedFile = "confirmed"
	storeFileMode = 0o600

	// Save replaces a journal with more records than this, and than a quarter of the users.
	compactRecords = 8192
)

// Store keeps the index on disk, as a snapshot and a journal of later records. What Append wrote
// survives a crash.
//
//	snapshot (generation 7) <- journal.7 <- appended records
//	Save: write snapshot (generation 8) aside, rename it, begin journal.8, remove journal.7
//
// One goroutine at a time may use a Store.
type Store struct {
	dir        string
	generation uint64
	lineage    Lineage
	journal    *os.File
	records    int
}

// NewStore keeps the index in dir, which the first Save creates.
func NewStore(dir string) *Store { return &Store{dir: dir} }

// Lineage returns that of the last Load or Save.
func (s *Store) Lineage() Lineage { return s.lineage }

// Load returns the stored index, or an empty one. If it returns an error too, the stored files are
// damaged: it renames them, and the next Save starts anew.
func (s *Store) Load() (*Index, error) {
	x, err := s.load()
	if errors.Is(err, fs.ErrNotExist) {
		return NewIndex(), nil
	}
	if err == nil {
		return x, nil
	}
	aside := s.dir + ".damaged-" + strconv.FormatInt(time.Now().UnixNano(), 36)
	if e := os.Rename(s.dir, aside); e != nil {
		return nil, errors.Join(err, e)
	}
	s.close()
	s.generation, s.lineage = 0, Lineage{}
	return NewIndex(), fmt.Errorf("%w; moved to %s", err, aside)
}

func (s *Store) load() (*Index, error) {
	f, err := os.Open(filepath.Join(s.dir, snapshotFile))
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	x, h, err := ReadSnapshot(f)
	if err != nil {
		return nil, err
	}
	path := s.journalPath(h.Generation)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the journal: %w", err)
	}
	records, good, err := parseJournal(text)
	if err != nil {
		return nil, err
	}
	x.Apply(records...)
	if good < len(text) {
		if err := os.Truncate(path, int64(good)); err != nil {
			return nil, fmt.Errorf("truncate the journal's incomplete last line: %w", err)
		}
	}
	s.generation, s.lineage, s.records = h.Generation, h.Lineage, len(records)
	return x, nil
}

func (s *Store) journalPath(generation uint64) string {
	return filepath.Join(s.dir, journalPrefix+strconv.FormatUint(generation, 10))
}

// Ready reports whether Append may be called.
func (s *Store) Ready() bool { return s.generation > 0 }

// Append writes and syncs records. Records that the snapshot already has do no harm. After an error
// the next write must be a Save.
func (s *Store) Append(records []Record) error {
	if s.generation == 0 {
		return errors.New("append to the journal: no snapshot yet")
	}
	if s.journal == nil {
		f, err := os.OpenFile(s.journalPath(s.generation), os.O_CREATE|os.O_WRONLY|os.O_APPEND, storeFileMode)
		if err != nil {
			return fmt.Errorf("open the journal: %w", err)
		}
		if err := atomicfile.SyncDir(s.dir); err != nil {
			return errors.Join(fmt.Errorf("open the journal: %w", err), f.Close())
		}
		s.journal = f
	}
	var buf []byte
	for _, r := range records {
		buf = appendJournal(buf, r)
	}
	_, err := s.journal.Write(buf)
	if err == nil {
		err = s.journal.Sync()
	}
	if err != nil {
		s.close()
		s.generation = 0 // the last line may be incomplete, so nothing may follow it
		return fmt.Errorf("append to the journal: %w", err)
	}
	s.records += len(records)
	return nil
}

// WantsSave reports whether the journal is long enough for a new snapshot.
func (s *Store) WantsSave(x *Index) bool {
	return s.records > compactRecords && s.records > x.Stats().Users/4
}

// Save writes a new snapshot and starts an empty journal.
func (s *Store) Save(x *Index, lineage Lineage) error {
	if err := durable.MkdirAll(s.dir); err != nil {
		return fmt.Errorf("save the index: %w", err)
	}
	next := s.nextGeneration()
	err := replaceFile(filepath.Join(s.dir, snapshotFile), func(f *os.File) error {
		return x.WriteSnapshot(f, Header{Generation: next, Lineage: lineage})
	})
	if err != nil {
		return fmt.Errorf("save the index: %w", err)
	}
	s.close()
	s.generation, s.lineage, s.records = next, lineage, 0
	s.removeOldJournals()
	return nil
}

// nextGeneration returns a generation that no journal on disk has.
func (s *Store) nextGeneration() uint64 {
	next := s.generation + 1
	for _, g := range s.journals() {
		next = max(next, g+1)
	}
	return next
}

func (s *Store) journals() []uint64 {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil // without a directory there are no journals
	}
	var all []uint64
	for _, e := range entries {
		text, ok := strings.CutPrefix(e.Name(), journalPrefix)
		if n, err := strconv.ParseUint(text, 10, 63); ok && err == nil {
			all = append(all, n)
		}
	}
	return all
}

func (s *Store) removeOldJournals() {
	for _, g := range s.journals() {
		if g != s.generation {
			_ = os.Remove(s.journalPath(g)) // no generation refers to it any more
		}
	}
}

// Close closes the journal.
func (s *Store) Close() { s.close() }

func (s *Store) close() {
	if s.journal != nil {
		_ = s.journal.Close() // all records are synced
		s.journal = nil
	}
}

// Confirm records when the index was last known to match the cluster.
func (s *Store) Confirm(at time.Time) error {
	return replaceFile(filepath.Join(s.dir, confirmedFile), func(f *os.File) error {
		_, err := f.WriteString(at.UTC().Format(time.RFC3339Nano) + "\n")
		return err
	})
}

// Confirmed returns that time, or zero if it is unknown.
func (s *Store) Confirmed() time.Time {
	b, err := os.ReadFile(filepath.Join(s.dir, confirmedFile))
	if err != nil {
		return time.Time{}
	}
	t, err := time.Parse(time.RFC3339Nano, strings.TrimSpace(string(b)))
	if err != nil {
		return time.Time{}
	}
	return t
}

// replaceFile writes a whole file or nothing.
func replaceFile(path string, write func(*os.File) error) error {
	if err := atomicfile.Replace(path, write); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
