package backup

import (
	"context"
	"io"
	"time"
)

// Progress is called with the number of bytes of a stream that were copied so far. It may be nil.
type Progress func(stream string, copied int64)

func (p Progress) tell(stream string, copied int64) {
	if p != nil {
		p(stream, copied)
	}
}

// Status is how far one pass over the data is, for all streams together.
type Status struct {
	Pass        string // "saving", "encrypting", "reading", "trying" or "restoring"
	Stream      string // "" in a pass over the whole file
	Done, Total int64  // bytes: of the store while saving, otherwise of the file
	Elapsed     time.Duration
}

// Left estimates the rest of the pass from its pace so far.
func (s Status) Left() time.Duration {
	return time.Duration(float64(s.Elapsed) * float64(s.Total-s.Done) / float64(max(s.Done, 1)))
}

type statusKey struct{}

// WithStatus returns a context under which this package reports its passes. Calls of report are
// frequent, and do not overlap.
func WithStatus(ctx context.Context, report func(Status)) context.Context {
	return context.WithValue(ctx, statusKey{}, report)
}

// beginPass returns a Progress that reports the sum over all streams, and then tells next. A stream
// may start over.
func beginPass(ctx context.Context, pass string, total int64, next Progress) Progress {
	report, wanted := ctx.Value(statusKey{}).(func(Status))
	if !wanted {
		return next.tell
	}
	var start time.Time
	var done int64
	byStream := map[string]int64{}
	return func(stream string, copied int64) {
		if start.IsZero() { // a wait before the first bytes says nothing about the pace
			start = time.Now()
		}
		done += copied - byStream[stream]
		byStream[stream] = copied
		report(Status{Pass: pass, Stream: stream, Done: done, Total: max(total, done), Elapsed: time.Since(start)})
		next.tell(stream, copied)
	}
}

// sizeOf returns the bytes that the streams take in their file.
func sizeOf(streams []Stream) (size int64) {
	for _, s := range streams {
		size += s.data.Size()
	}
	return size
}

// reader reads a section from its start, and tells p how far it is.
func (p Progress) reader(stream string, section *io.SectionReader) *io.SectionReader {
	return io.NewSectionReader(metered{section, stream, p}, 0, section.Size())
}

type metered struct {
	from     io.ReaderAt
	stream   string
	progress Progress
}

func (m metered) ReadAt(p []byte, at int64) (int, error) {
	n, err := m.from.ReadAt(p, at)
	m.progress.tell(m.stream, at+int64(n))
	return n, err
}
