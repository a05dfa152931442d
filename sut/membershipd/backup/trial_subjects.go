package backup

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math"
	"os"
)

// This file is part of a trial, which loads a saved stream into a temporary in-process server to show
// that it can be restored. An entry is one message of the stream's snapshot, and its Name is the
// subject.

const (
	messagesPerCounterFile = 200_000 // intended number of messages per file
	maxCounterFiles        = 512     // all files are open at the same time
)

// A subjectCounter checks that a snapshot respects max_msgs_per_subject; otherwise a restore would
// drop messages. A trial's server cannot check that, because it sees only one slice of the stream
// at a time (see trial_slices.go).
//
// The subjects may not fit into memory. So the counter partitions their 128-bit hashes into
// temporary files, and then counts one file at a time.
type subjectCounter struct {
	limit   int64
	seeds   [2]maphash.Seed
	files   []*os.File // none if the stream has no such limit
	buffers []*bufio.Writer
}

func newSubjectCounter(dir string, s Stream) (*subjectCounter, error) {
	t := &subjectCounter{limit: s.config.MaxMsgsPer, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	if t.limit <= 0 {
		return t, nil
	}
	for range min(1+s.Messages/messagesPerCounterFile, maxCounterFiles) {
		f, err := os.CreateTemp(dir, "subjects-")
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.files = append(t.files, f)
		t.buffers = append(t.buffers, bufio.NewWriter(f))
	}
	return t, nil
}

// add records the message as a row of two subject hashes and its sequence.
func (t *subjectCounter) add(e entry) {
	if n := uint64(len(t.files)); n > 0 {
		row := []uint64{maphash.String(t.seeds[0], e.Name), maphash.String(t.seeds[1], e.Name), e.Sequence}
		// The first hash picks the file, so all messages of a subject end up in the same one.
		_ = binary.Write(t.buffers[row[0]%n], binary.NativeEndian, row) // check gets the error from Flush
	}
}

// check fails if a subject has more messages than the limit.
func (t *subjectCounter) check() error {
	for i, f := range t.files {
		if err := t.buffers[i].Flush(); err != nil {
			return err
		}
		if err := t.count(bufio.NewReader(io.NewSectionReader(f, 0, math.MaxInt64))); err != nil {
			return err
		}
	}
	return nil
}

func (t *subjectCounter) count(rows io.Reader) error {
	counts := map[[2]uint64]int64{}
	row := make([]uint64, 3) // two hashes and the sequence
	for {
		if err := binary.Read(rows, binary.NativeEndian, row); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		subject, seq := [2]uint64(row[:2]), row[2]
		counts[subject]++
		if counts[subject] > t.limit {
			return fmt.Errorf("in a restore, message %d would push out another: max_msgs_per_subject is %d", seq, t.limit)
		}
	}
}

func (t *subjectCounter) close() (err error) {
	for _, f := range t.files {
		err = errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return err
}
