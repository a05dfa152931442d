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

const (
	tallyMessages = 200_000 // in one file
	tallyFiles    = 512     // open at once
)

// tally checks max_msgs_per_subject for more subjects than fit into memory. It spreads their
// hashes over files, and counts one file at a time.
type tally struct {
	limit   int64
	seeds   [2]maphash.Seed
	files   []*os.File // none if the stream has no such limit
	buffers []*bufio.Writer
}

func newTally(dir string, s Stream) (*tally, error) {
	t := &tally{limit: s.config.MaxMsgsPer, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	if t.limit <= 0 {
		return t, nil
	}
	for range min(1+s.Messages/tallyMessages, tallyFiles) {
		f, err := os.CreateTemp(dir, "subjects-")
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.files = append(t.files, f)
		t.buffers = append(t.buffers, bufio.NewWriter(f))
	}
	return t, nil
}

// add writes two hashes of the message's subject, and its sequence.
func (t *tally) add(e entry) {
	if n := uint64(len(t.files)); n > 0 {
		row := []uint64{maphash.String(t.seeds[0], e.Name), maphash.String(t.seeds[1], e.Name), e.Sequence}
		_ = binary.Write(t.buffers[row[0]%n], binary.NativeEndian, row) // Flush has the error
	}
}

func (t *tally) check() error {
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

func (t *tally) count(rows io.Reader) error {
	counts := map[[2]uint64]int64{}
	row := make([]uint64, 3) // two hashes and the sequence
	for {
		if err := binary.Read(rows, binary.NativeEndian, row); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		subject := [2]uint64(row)
		counts[subject]++
		if counts[subject] > t.limit {
			return fmt.Errorf("in a restore, message %d would push out another: max_msgs_per_subject is %d", row[2], t.limit)
		}
	}
}

func (t *tally) close() (err error) {
	for _, f := range t.files {
		err = errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return err
}
