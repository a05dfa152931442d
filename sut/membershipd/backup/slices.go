package backup

import (
	"io"

	"github.com/klauspost/compress/s2"
)

const (
	// sliceBytes is how much of a stream the server of a trial holds at once.
	sliceBytes = 16 << 20
	// indexBytes is about what the server needs in memory for a message with a subject of its own.
	indexBytes = 256
)

// slicer cuts a snapshot into snapshots of the same stream, as if the other messages were deleted.
// Each entry is in exactly one of them, except that all begin with the state.
type slicer struct {
	in       *entryReader
	subjects *tally
	state    entry // for slices after the first, which has the consumers
	ended    bool
}

// writeNext writes a slice for a trial, and returns the number of its messages.
func (s *slicer) writeNext(w io.Writer) (messages uint64, err error) {
	err = writeEntries(w, func(add func(entry) error) error {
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
			if err := forTrial(e, add); err != nil || s.ended {
				return err
			}
			if e.Sequence > 0 {
				messages++
				size += len(e.Name) + len(e.content) + indexBytes
			}
		}
		return add(entry{})
	}, s2.WriterUncompressed(), s2.WriterBlockSize(chunkSize))
	return messages, err
}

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
