package backup

import (
	"io"

	"github.com/klauspost/compress/s2"
)

// This file splits a snapshot for a trial, which restores a backup into a temporary in-process
// server to prove that it loads (see trial.go). Loading one slice at a time keeps the server's
// memory use independent of the stream's size.
//
// A snapshot is a series of entries: the stream state, the consumers, the messages and an end marker.
// Only messages have a sequence.

const (
	// sliceBytes is the approximate size of a slice, including indexBytes for each message.
	sliceBytes = 16 << 20
	// indexBytes estimates the server's memory overhead for a message with a unique subject.
	indexBytes = 256
)

// A slicer splits a snapshot into smaller snapshots of the same stream, each of which looks as if
// the other messages had been deleted. Every slice starts with the state entry. Every other entry
// is in exactly one slice, and the consumers are all in the first.
type slicer struct {
	in       *entryReader
	subjects *subjectCounter
	state    entry // the state entry for later slices, with a consumer count of 0
	ended    bool  // the last slice has been written
}

// writeNext writes the next slice, and returns the number of messages in it.
func (s *slicer) writeNext(w io.Writer) (messages uint64, err error) {
	err = writeEntries(w, func(add func(entry) error) error {
		// s.state is still unset for the first slice, which reads the original state entry in the loop below.
		if s.state.isState() {
			if err := add(s.state); err != nil {
				return err
			}
		}
		for size := 0; size < sliceBytes; {
			e, err := s.next()
			if err != nil {
				return err
			}
			// If s.ended is set, the entry was the original end marker, so the slice is complete.
			if err := addForTrial(e, add); err != nil || s.ended {
				return err
			}
			if e.Sequence > 0 {
				messages++
				size += len(e.Name) + len(e.content) + indexBytes
			}
		}
		return add(entry{}) // the end marker
	}, s2.WriterUncompressed(), s2.WriterBlockSize(chunkSize))
	return messages, err
}

// next reads one entry, and notes what later slices and the subject count need from it.
func (s *slicer) next() (entry, error) {
	e, err := s.in.next()
	switch {
	case err != nil:
	case e.Sequence > 0:
		s.subjects.add(e)
	case e.isState():
		s.state = e
		s.state.content, err = fields{"consumer_count": 0}.set(e.content)
	case e.isEnd():
		s.ended = true
	}
	return e, err
}
