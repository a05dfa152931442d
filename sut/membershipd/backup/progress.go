package backup

import (
	"context"
	"io"
	"time"
)

// This file reports the progress of saving a backup, restoring it, and moving streams to another cluster. An operation
// can traverse the data several times, and each such pass is reported separately. The pass "trying" loads a backup
// into a temporary server, to show that it can be restored.

// Progress is called with the number of bytes of a stream that have been copied so far. It may be
// nil.
type Progress func(stream string, copied int64)

// report calls p unless it is nil.
func (p Progress) report(stream string, copied int64) {
	if p != nil {
		p(stream, copied)
	}
}

// noProgress is a progress callback that discards the byte count.
func noProgress(int64) {}

// Status describes the progress of one pass over the data, summed over all streams.
type Status struct {
	Pass        string // such as "saving", "encrypting", "reading", "trying" or "restoring"
	Stream      string // "" in a pass over the whole file
	Done, Total int64  // bytes in the stream store while saving or moving, otherwise in the file
	Elapsed     time.Duration
}

// Left estimates the remaining time of the pass from its average rate so far.
func (s Status) Left() time.Duration {
	return time.Duration(float64(s.Elapsed) * float64(s.Total-s.Done) / float64(max(s.Done, 1)))
}

type statusKey struct{}

// WithStatus returns a context that makes this package's operations report their progress. Calls of
// report are frequent, and do not overlap.
func WithStatus(ctx context.Context, report func(Status)) context.Context {
	return context.WithValue(ctx, statusKey{}, report)
}

// beginPass returns a Progress that reports the sum over all streams to the [WithStatus] callback
// of ctx, if any, and then calls next. A stream's count may go back when the stream is retried. The
// result is not safe for concurrent use.
func beginPass(ctx context.Context, pass string, total int64, next Progress) Progress {
	report, wanted := ctx.Value(statusKey{}).(func(Status))
	if !wanted {
		return next.report
	}
	var start time.Time
	var done int64
	byStream := map[string]int64{}
	return func(stream string, copied int64) {
		if start.IsZero() { // time spent waiting for the first bytes would distort the rate
			start = time.Now()
		}
		done += copied - byStream[stream]
		byStream[stream] = copied
		report(Status{Pass: pass, Stream: stream, Done: done, Total: max(total, done), Elapsed: time.Since(start)})
		next.report(stream, copied)
	}
}

// sizeOf returns the total size of the streams in their backup file.
func sizeOf(streams []Stream) (size int64) {
	for _, s := range streams {
		size += s.data.Size()
	}
	return size
}

// trackReads returns a reader of the whole section that reports its offset to p.
func (p Progress) trackReads(stream string, section *io.SectionReader) *io.SectionReader {
	return io.NewSectionReader(progressReader{from: section, stream: stream, progress: p}, 0, section.Size())
}

// A progressReader reports the end offset of each read as the number of bytes copied.
type progressReader struct {
	from     io.ReaderAt
	stream   string
	progress Progress
}

func (m progressReader) ReadAt(p []byte, at int64) (int, error) {
	n, err := m.from.ReadAt(p, at)
	m.progress.report(m.stream, at+int64(n))
	return n, err
}
