// Package journal reads and writes the file in which an output folder records every attempt at a scenario.
//
// The gate, which decides whether a build may be released, must know of every failed attempt. Each attempt leaves a
// bundle (a directory of evidence), but bundles can go missing: a later run moves them, pruning deletes them, a copy of
// the folder can leave them out, and a killed run never finishes its bundle. So the gate relies on the journal instead,
// a small, visible file to which lines are only ever appended.
//
// Each line is one [Attempt] as JSON. An attempt gets a line when it starts, with the outcome [Unfinished], and a
// second line with the same ID when it ends. So an attempt that was killed stays unfinished, with nothing to clean up.
//
// Two journals are combined by appending the lines of one to the other. The order of lines does not matter, and
// neither do duplicates: see [Attempt.Supersedes].
package journal

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/reports"
)

// File is the journal's name in an output folder. It is not hidden, because CI systems leave hidden files out of
// their artifacts.
const File = "chaos-journal.jsonl"

const format = "unibus-journal/1"

// A journal may come from anyone, so these limit the memory that reading it takes. A line has about 700 bytes.
const (
	maxFileBytes = 1 << 30
	maxLineBytes = 1 << 20
)

// Outcome is how an attempt ended.
type Outcome string

// The outcomes of an attempt.
const (
	Unfinished   Outcome = "unfinished" // still running, killed or interrupted, before any failure showed
	Passed       Outcome = "pass"
	Failed       Outcome = "fail"
	Inconclusive Outcome = "inconclusive"
	NotRun       Outcome = "not-run"
)

// An Attempt is one execution of one scenario.
type Attempt struct {
	ID       string  `json:"attempt"`
	Scenario string  `json:"scenario"`
	Outcome  Outcome `json:"outcome"`
	Why      string  `json:"why,omitempty"` // the reason for any outcome but Passed
	// Culprit is who is responsible for the outcome. It is "" for a pass, and if the attempt left no evidence.
	Culprit  reports.Culprit `json:"culprit,omitempty"`
	Started  time.Time       `json:"started"`
	Family   string          `json:"family,omitempty"`
	Run      Run             `json:"run"`
	Binary   string          `json:"binary"` // digest of the binary under test; "" if it is unknown
	Backend  string          `json:"backend,omitempty"`
	Settings Settings        `json:"settings,omitzero"`
	// File is the user's file that defines the scenario, if that file ran by itself.
	File UserFile `json:"file,omitzero"`
	// Control marks an attempt that is meant to fail, to show that the checkers detect a known bug.
	Control bool `json:"control,omitempty"`
	// Bundle is the path at which the bundle was written, relative to the journal. Bundles move, so readers identify
	// the bundle by Evidence.
	Bundle string `json:"bundle"`
	// Evidence is the digest of the bundle's sealed evidence. It is "" until the attempt has a verdict.
	Evidence string `json:"evidence,omitempty"`
}

// Run identifies the run that an attempt belongs to. All shards of a run, and its resumed parts, have the same value.
type Run struct {
	ID      string `json:"id"`
	Seed    uint64 `json:"seed"`
	Harness string `json:"harness"` // digest of chaos
}

// A UserFile identifies one version of an experiment. Its scenario's name does not, because most are called "chaos".
type UserFile struct {
	Path   string `json:"path"`   // absolute
	Digest string `json:"digest"` // covers the server configuration that the file names
}

// Settings are the options that decide what an attempt tests. The seed is not one of them.
type Settings struct {
	Sync         string `json:"sync,omitempty"`
	FileSystem   string `json:"file_system,omitempty"`
	UpgradedFrom string `json:"upgraded_from,omitempty"` // digest of the binary with which an upgrade began
}

// Supersedes reports whether a tells more than another line about the same attempt. A verdict supersedes the lack of
// a verdict, and nothing supersedes a line that blames the build.
func (a Attempt) Supersedes(other Attempt) bool { return a.rank() > other.rank() }

func (a Attempt) rank() int {
	switch {
	case a.Culprit == reports.CulpritBuild:
		return 3
	case a.Evidence != "":
		return 2
	case a.Why != "":
		return 1
	}
	return 0
}

type line struct {
	Format string `json:"format"`
	Attempt
}

// Append adds attempts to the journal of a folder, and syncs it. It creates the journal if necessary. Several
// processes may append at the same time, because each call is a single write in append mode.
func Append(folder string, attempts ...Attempt) error {
	if len(attempts) == 0 {
		return nil
	}
	var text bytes.Buffer
	for _, a := range attempts {
		if err := json.NewEncoder(&text).Encode(line{format, a}); err != nil {
			return fmt.Errorf("encode the journal entry for scenario %s: %w", a.Scenario, err)
		}
	}
	if err := appendLines(filepath.Join(folder, File), text.Bytes()); err != nil {
		return fmt.Errorf("append to the journal: %w", err)
	}
	return nil
}

func appendLines(path string, lines []byte) (err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	torn, err := endsWithinLine(f)
	if err != nil {
		return err
	}
	if torn { // a full disk or a power failure cut the last write short
		lines = append([]byte("\n"), lines...)
	}
	if _, err := f.Write(lines); err != nil {
		return err
	}
	return f.Sync()
}

func endsWithinLine(f *os.File) (bool, error) {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false, err
	}
	var last [1]byte
	_, err = f.ReadAt(last[:], info.Size()-1)
	return last[0] != '\n', err
}

// Read returns the lines of a folder's journal, in their order. A folder without a journal has none.
//
// Read skips a line that a failed write has cut short. That hides nothing: an attempt does not start unless its first
// line was written, and without its second line it counts as unfinished. Any other damage is an error.
func Read(folder string) ([]Attempt, error) {
	path := filepath.Join(folder, File)
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the journal: %w", err)
	case !info.Mode().IsRegular() || info.Size() > maxFileBytes:
		return nil, fmt.Errorf("journal %s is not a regular file or is larger than %d GiB; use a new output folder",
			path, maxFileBytes>>30)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the journal: %w", err)
	}
	defer func() { _ = f.Close() }() // nothing was written
	attempts, err := parse(f)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; restore the file from a copy, or use a new output folder", path, err)
	}
	return attempts, nil
}

func parse(r io.Reader) ([]Attempt, error) {
	var attempts []Attempt
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	for number := 1; lines.Scan(); number++ {
		// After a power failure, a file can end in zeros where the data was not yet written.
		text := bytes.Trim(lines.Bytes(), "\x00\r")
		switch a, err := parseLine(text); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF): // empty, or cut short
		case err != nil:
			return nil, fmt.Errorf("line %d: %w", number, err)
		default:
			attempts = append(attempts, a)
		}
	}
	return attempts, lines.Err()
}

func parseLine(text []byte) (Attempt, error) {
	var l line
	decoder := json.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&l); err != nil {
		return Attempt{}, err
	}
	switch {
	case decoder.More():
		return Attempt{}, errors.New("unexpected text after the JSON object")
	case l.Format != format:
		return Attempt{}, fmt.Errorf("unsupported format %q (this version reads %q)", l.Format, format)
	case l.ID == "" || l.Scenario == "":
		return Attempt{}, errors.New("missing attempt ID or scenario name")
	}
	if l.Outcome == Failed && l.Culprit == "" { // 0.8.0 recorded no culprit, and held every failure against the build
		l.Culprit = reports.CulpritBuild
	}
	switch l.Outcome {
	case Unfinished, Passed, Failed, Inconclusive, NotRun:
		return l.Attempt, nil
	}
	return Attempt{}, fmt.Errorf("unknown outcome %q", l.Outcome)
}
