// Package queue is a first-come, first-served queue for the test clusters of all processes on a machine, so that
// parallel runs do not overload it and distort each other's timing.
//
// A queue is a directory with one numbered file for each [Ticket]. The owning process holds a lock on the file. The
// operating system releases that lock if the process dies, so others can recognize and remove an abandoned ticket.
// Each owner decides for itself when to proceed, and considers only earlier tickets, so a later ticket never delays an
// earlier one.
//
// [TakeFirstTurn] and the related functions use such a queue to limit how many clusters are in a CPU-heavy phase.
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

	"github.com/unibus/unibus/sut/base/proc"
)

// ticketPrefix starts the name of a ticket file. The ticket's number follows, zero-padded so that names sort by
// number.
const ticketPrefix = "ticket-"

// Entry is the content of a ticket file, which the owners of later tickets read.
type Entry struct {
	Name       string    `json:"name"`
	PID        int       `json:"pid"`
	Load       float64   `json:"load"`              // 1 is a cluster with the usual traffic
	Exclusive  bool      `json:"alone"`             // the cluster needs the machine to itself
	AdmittedAt time.Time `json:"admitted,omitzero"` // zero while the ticket waits
}

// String returns a description such as "node-kill (process 4711)".
func (e Entry) String() string { return fmt.Sprintf("%s (process %d)", e.Name, e.PID) }

// Ticket is a place in a queue.
type Ticket struct {
	entry Entry
	file  *os.File
}

// Join adds a ticket at the end of the queue in dir, which must exist. It does not wait for the ticket's turn.
func Join(ctx context.Context, dir string, e Entry) (*Ticket, error) {
	lock, err := proc.WaitForLock(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	names, err := ticketNames(dir)
	if err != nil {
		return nil, err
	}
	last := 0
	if len(names) > 0 {
		_, _ = fmt.Sscanf(names[len(names)-1], ticketPrefix+"%d", &last)
	}
	file, err := os.CreateTemp(dir, fmt.Sprintf("%s%012d-", ticketPrefix, last+1))
	if err != nil {
		return nil, err
	}
	e.PID = os.Getpid()
	t := &Ticket{e, file}
	// The lock is free: only the owner of a later ticket would probe it, and none can join while we hold the queue's
	// lock.
	_, err = proc.TryLock(file)
	if err := errors.Join(err, t.write()); err != nil {
		t.Leave()
		return nil, err
	}
	return t, nil
}

// write appends the entry to the ticket file. Rewriting the file could leave a concurrent reader without a complete
// entry.
func (t *Ticket) write() error { return json.NewEncoder(t.file).Encode(t.entry) }

// Admit records that the ticket has stopped waiting.
func (t *Ticket) Admit() error {
	t.entry.AdmittedAt = time.Now()
	return t.write()
}

// Leave removes the ticket from the queue. It is safe to call more than once.
func (t *Ticket) Leave() {
	_ = os.Remove(t.file.Name()) // if this fails, the owner of a later ticket removes the file
	_ = t.file.Close()
}

// EntriesAhead returns the entries of the earlier tickets, oldest first. It removes abandoned tickets.
func (t *Ticket) EntriesAhead() (entries []Entry, _ error) {
	dir, own := filepath.Split(t.file.Name())
	names, err := ticketNames(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name >= own {
			break
		}
		switch e, err := readTicket(filepath.Join(dir, name)); {
		case err == nil:
			entries = append(entries, e)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return entries, nil
}

// ticketNames returns the names of the ticket files in dir, oldest first.
func ticketNames(dir string) (names []string, _ error) {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), ticketPrefix) {
			names = append(names, f.Name())
		}
	}
	return names, err
}

// readTicket returns a ticket's current entry. If the owning process has exited, it removes the file and returns
// [fs.ErrNotExist].
func readTicket(path string) (e Entry, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return e, err
	}
	defer func() { _ = f.Close() }() // read-only
	switch abandoned, err := proc.TryLock(f); {
	case err != nil:
		return e, err
	case abandoned:
		return e, errors.Join(fs.ErrNotExist, os.Remove(path))
	}
	return lastEntry(f), nil
}

// lastEntry returns the last complete entry in a ticket file.
func lastEntry(r io.Reader) (e Entry) {
	for lines := json.NewDecoder(r); ; {
		if lines.Decode(&e) != nil {
			return e
		}
	}
}

// CountAdmitted returns the number of tickets in dir that have stopped waiting. It skips unreadable tickets.
func CountAdmitted(dir string) (n int) {
	names, _ := ticketNames(dir)
	for _, name := range names {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		if !lastEntry(bytes.NewReader(text)).AdmittedAt.IsZero() {
			n++
		}
	}
	return n
}
