package groupcommit

import (
	"errors"
	"os"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/durable"
)

// A note is the mark.GroupingFile of a stream. It tells the next start where a power failure may have torn a
// group, which would look like damage.
type note struct {
	dir    string
	file   *os.File // nil unless the note is on disk
	synced mark.Position
}

// set creates the note, or moves it. No group may begin after an error.
func (n *note) set(synced mark.Position) (err error) {
	switch {
	case n.file == nil:
		err = n.create(synced)
	case synced != n.synced:
		err = n.write(synced, synced.Before(n.synced))
	}
	if err != nil {
		n.remove()
	}
	return err
}

func (n *note) create(synced mark.Position) (err error) {
	if n.file, err = os.OpenFile(mark.GroupingFile(n.dir), os.O_WRONLY|os.O_CREATE, durable.FileMode); err != nil {
		return err
	}
	return errors.Join(n.write(synced, true), durable.SyncDir(n.dir))
}

func (n *note) write(synced mark.Position, sync bool) error {
	n.synced = synced
	if _, err := n.file.WriteAt(synced.Bytes(), 0); err != nil || !sync {
		return err
	}
	return n.file.Sync()
}

func (n *note) exists() bool { return n.file != nil }

func (n *note) remove() {
	if n.exists() {
		_ = os.Remove(n.file.Name()) // or the next start does it
	}
	n.close()
}

// close leaves the file to the next start.
func (n *note) close() {
	_ = n.file.Close() // it takes nil, and what had to last is synced
	n.file = nil
}
