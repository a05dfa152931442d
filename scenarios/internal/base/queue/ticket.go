// Package queue orders the clusters of all processes on a machine, first come, first served.
//
// A queue is a folder with one file for each ticket. Its process holds a lock on the file, so the ticket
// of a killed process no longer counts. A holder looks only at earlier tickets, so none can pass another.
package queue

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/flock"
)

const prefix = "ticket-" // the number follows, padded so that the files sort by it

// Entry is what a ticket tells the later ones.
type Entry struct {
	Name     string    `json:"name"`
	PID      int       `json:"pid"`
	Load     float64   `json:"load"`  // in clusters with the usual traffic
	Alone    bool      `json:"alone"` // it shares the machine with no other
	Admitted time.Time `json:"admitted,omitzero"`
}

// String is such as "node-kill (process 4711)".
func (e Entry) String() string { return fmt.Sprintf("%s (process %d)", e.Name, e.PID) }

// Ticket is a place in a queue.
type Ticket struct {
	entry Entry
	file  *os.File
}

// Join takes the last place in the queue of a folder, which must exist.
func Join(ctx context.Context, dir string, e Entry) (*Ticket, error) {
	lock, err := flock.Wait(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	names, err := tickets(dir)
	if err != nil {
		return nil, err
	}
	last := 0
	if len(names) > 0 {
		_, _ = fmt.Sscanf(names[len(names)-1], prefix+"%d", &last)
	}
	file, err := os.CreateTemp(dir, fmt.Sprintf("%s%012d-", prefix, last+1))
	if err != nil {
		return nil, err
	}
	e.PID = os.Getpid()
	t := &Ticket{e, file}
	_, err = flock.Try(file) // no later ticket exists yet, whose holder could try it too
	if err := errors.Join(err, t.write()); err != nil {
		t.Leave()
		return nil, err
	}
	return t, nil
}

// write appends, so that a reader always finds a whole entry.
func (t *Ticket) write() error { return json.NewEncoder(t.file).Encode(t.entry) }

// Admit tells the later tickets that this one no longer waits.
func (t *Ticket) Admit() error {
	t.entry.Admitted = time.Now()
	return t.write()
}

// Leave may be called again.
func (t *Ticket) Leave() {
	_ = os.Remove(t.file.Name()) // otherwise the holder of a later ticket removes it
	_ = t.file.Close()
}

// Ahead returns the earlier tickets, oldest first.
func (t *Ticket) Ahead() (entries []Entry, _ error) {
	dir, own := filepath.Split(t.file.Name())
	names, err := tickets(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name >= own {
			break
		}
		switch e, err := read(filepath.Join(dir, name)); {
		case err == nil:
			entries = append(entries, e)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return entries, nil
}

func tickets(dir string) (names []string, _ error) {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), prefix) {
			names = append(names, f.Name())
		}
	}
	return names, err
}

// read removes the ticket of a process that has ended, and then returns [fs.ErrNotExist].
func read(path string) (e Entry, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return e, err
	}
	defer func() { _ = f.Close() }() // read-only
	switch abandoned, err := flock.Try(f); {
	case err != nil:
		return e, err
	case abandoned:
		return e, errors.Join(fs.ErrNotExist, os.Remove(path))
	}
	return lastEntry(f), nil
}

func lastEntry(r io.Reader) (e Entry) {
	for lines := json.NewDecoder(r); ; {
		if lines.Decode(&e) != nil {
			return e
		}
	}
}

// Admitted counts the tickets that no longer wait. It skips those that it cannot read.
func Admitted(dir string) (n int) {
	names, _ := tickets(dir)
	for _, name := range names {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		if !lastEntry(bytes.NewReader(text)).Admitted.IsZero() {
			n++
		}
	}
	return n
}
