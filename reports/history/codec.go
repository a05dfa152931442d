package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// Format names the layout of the record; it is on the first line of every file.
const Format = "unibus-history/2"

// ErrCorrupt is wrapped by every error about the content of a record (as against reading it).
var ErrCorrupt = errors.New("history is not readable")

// header is the first line.
type header struct {
	Format string    `json:"format"`
	Start  time.Time `json:"start"` // wall clock at time 0, for people; never compared
}

// A line is a JSON array of a type letter and the record: ["op",{...}].
const (
	tOp       = "op"
	tItem     = "item"
	tDrain    = "drain"
	tDelivery = "delivery"
	tHealth   = "health"
	tReplica  = "replica"
	tConn     = "conn"
	tEvent    = "event"
	tTraffic  = "traffic"

	tInventory = "inventory"
	tPull      = "pull"
	tOpPart    = "op-part"
)

// maxLine bounds the memory that reading a damaged record takes.
const maxLine = 1 << 20

// MaxRecords bounds a record: one of few bytes can take a hundred times as much memory. A run of
// ten minutes has about a hundred thousand.
const MaxRecords = 4 << 20

// Recorder writes a record during the run. Its methods are safe for concurrent use. Close returns
// the first write error.
type Recorder struct {
	start time.Time

	mu     sync.Mutex
	w      *bufio.Writer
	err    error
	nextID int64
	done   int64
	ok     int64
	buf    bytes.Buffer
	closed bool

	records int
	// A node's reason is written only when it changes.
	reasons map[string]string
	mem     History
}

// NewRecorder writes the header to w and starts the clock.
func NewRecorder(w io.Writer) (*Recorder, error) {
	r := &Recorder{start: time.Now(), w: bufio.NewWriterSize(w, 1<<16), reasons: map[string]string{}}
	r.mem.Start = r.start.UTC().Round(0)
	b, err := json.Marshal(header{Format: Format, Start: r.mem.Start})
	if err != nil {
		return nil, fmt.Errorf("write history: %w", err)
	}
	if _, err := r.w.Write(append(b, '\n')); err != nil {
		return nil, fmt.Errorf("write history: %w", err)
	}
	return r, nil
}

// Recorded returns a closed recorder with the record h, for code that looks at a run through its
// recorder.
func Recorded(h *History) *Recorder {
	r := &Recorder{closed: true, mem: *h, done: int64(len(h.Ops))}
	for i := range h.Ops {
		if h.Ops[i].Outcome == OK {
			r.ok++
		}
	}
	return r
}

// Now is the time on the record's clock.
func (r *Recorder) Now() int64 { return int64(time.Since(r.start)) }

// Start is the wall clock at time 0.
func (r *Recorder) Start() time.Time { return r.start }

// Invoke sets the id and the time of invocation of op. Complete or Abandon writes it.
func (r *Recorder) Invoke(op *Op) {
	r.mu.Lock() // the clock too, so that ids are in order of invocation
	defer r.mu.Unlock()
	r.nextID++
	op.ID = r.nextID
	op.Invoke = r.Now()
}

// Complete writes op with its outcome, and the answer if there was one.
func (r *Recorder) Complete(op *Op) {
	op.Complete = r.Now()
	r.write(tOp, withBinaryPayloads(op), func(m *History) {
		m.Ops = append(m.Ops, *op)
		if op.Outcome == OK {
			r.ok++
		}
	})
}

// Abandon writes an operation that got no answer before the run ended.
func (r *Recorder) Abandon(op *Op) {
	op.Complete, op.Outcome = 0, Unknown
	r.write(tOp, withBinaryPayloads(op), func(m *History) { m.Ops = append(m.Ops, *op) })
}

// Item writes one message that was read back.
func (r *Recorder) Item(x Item) {
	r.write(tItem, &x, func(m *History) { m.Items = append(m.Items, x) })
}

// Drain writes the end of reading a target back.
func (r *Recorder) Drain(x Drain) {
	r.stamp(&x.At)
	r.write(tDrain, &x, func(m *History) { m.Drains = append(m.Drains, x) })
}

// Delivery writes a message that arrived.
func (r *Recorder) Delivery(x Delivery) {
	r.stamp(&x.At)
	r.write(tDelivery, &x, func(m *History) { m.Deliveries = append(m.Deliveries, x) })
}

// Health writes a poll of a node. The file has the reason only where it changed.
func (r *Recorder) Health(x Health) {
	r.stamp(&x.At)
	x.Reason = clip(x.Reason)
	r.mu.Lock() // a reason must be written before the lines that repeat it
	defer r.mu.Unlock()
	line, key := x, x.Node+"/"+x.Probe
	if line.Reason == "" {
		line.Reason = noReason
	}
	if r.reasons[key] == line.Reason {
		line.Reason = ""
	} else {
		r.reasons[key] = line.Reason
	}
	b, err := json.Marshal(&line)
	r.put(tHealth, b, err, func(m *History) { m.Health = append(m.Health, x) })
}

// noReason is an empty reason in the file, where "" means that the reason has not changed.
const noReason = "-"

// clip shortens a reason to 300 bytes, between characters.
func clip(s string) string {
	const limit = 300
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	n := limit
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// Replica writes one node's own copy of one stream.
func (r *Recorder) Replica(x Replica) {
	r.stamp(&x.At)
	r.write(tReplica, &x, func(m *History) { m.Replicas = append(m.Replicas, x) })
}

// Conn writes a change of a client's connection.
func (r *Recorder) Conn(x Conn) {
	r.stamp(&x.At)
	r.write(tConn, &x, func(m *History) { m.Conns = append(m.Conns, x) })
}

// Event writes anything else on the time axis.
func (r *Recorder) Event(x Event) {
	r.stamp(&x.At)
	r.write(tEvent, &x, func(m *History) { m.Events = append(m.Events, x) })
}

// Mark writes a named moment.
func (r *Recorder) Mark(name string) { r.Event(Event{Kind: "mark", Name: name}) }

// Counts is how many operations have been written so far, and how many of them with outcome OK.
func (r *Recorder) Counts() (ops, ok int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done, r.ok
}

// Last calls f with the record so far, under the recorder's lock: f must be quick and keep nothing
// of it.
func (r *Recorder) Last(f func(h *History)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.mem)
}

func (r *Recorder) stamp(at *int64) {
	if *at == 0 {
		*at = r.Now()
	}
}

func (r *Recorder) write(t string, v any, keep func(*History)) {
	b, err := json.Marshal(v)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.put(t, b, err, keep)
}

// put writes one record; the lock is held.
func (r *Recorder) put(t string, b []byte, err error, keep func(*History)) {
	if r.closed {
		return // a late write after Close
	}
	if err != nil {
		r.fail(err)
		return
	}
	var written bool
	if t == tOp && len(b)+len(`["op",]`+"\n") > maxLine {
		written = r.putParts(b)
	} else {
		written = r.putLine(t, b)
	}
	if !written {
		return
	}
	if t == tOp {
		r.done++
	}
	keep(&r.mem)
}

// putLine writes one line, and reports whether that worked. The lock is held.
func (r *Recorder) putLine(t string, b []byte) bool {
	r.buf.Reset()
	r.buf.WriteString(`["` + t + `",`)
	r.buf.Write(b)
	r.buf.WriteString("]\n")
	if r.buf.Len() > maxLine {
		r.fail(fmt.Errorf("a record of type %s has %d bytes, at most %d can be read back", t, r.buf.Len(), maxLine))
		return false
	}
	if r.records++; r.records > MaxRecords {
		r.fail(fmt.Errorf("it has more than %d records, which cannot be read back", MaxRecords))
		return false
	}
	if _, err := r.w.Write(r.buf.Bytes()); err != nil {
		r.fail(err)
		return false
	}
	return true
}

func (r *Recorder) fail(err error) {
	if r.err == nil {
		r.err = fmt.Errorf("write history: %w", err)
	}
}

// Close ends the record; later writes are dropped. It returns the first error of any write.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return r.err
	}
	r.closed = true
	if err := r.w.Flush(); err != nil {
		r.fail(err)
	}
	return r.err
}

// Read decodes a whole record. An unknown or truncated line is ErrCorrupt, with its number.
func Read(rd io.Reader) (*History, error) { return read(rd, MaxRecords) }

func read(rd io.Reader, most int) (*History, error) {
	br := bufio.NewReaderSize(rd, maxLine)
	h, d := &History{}, newDecoder()
	reasons, first := map[string]string{}, false
	for n := 1; ; n++ {
		line, err := br.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return nil, fmt.Errorf("%w: line %d is longer than %d bytes", ErrCorrupt, n, maxLine)
		}
		if errors.Is(err, io.EOF) && len(line) == 0 {
			if n == 1 {
				return nil, fmt.Errorf("%w: empty", ErrCorrupt)
			}
			if d.longOp != nil {
				return nil, fmt.Errorf("%w: %w", ErrCorrupt, errUnfinishedOp)
			}
			if first {
				h.upgrade()
			}
			return h, nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("read history: %w", err)
		}
		if errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("%w: line %d is cut short", ErrCorrupt, n)
		}
		if n == 1 {
			var hd header
			if err := DecodeJSON(line, &hd); err != nil || hd.Format != Format && hd.Format != firstFormat {
				return nil, fmt.Errorf("%w: line 1 is not a %s header", ErrCorrupt, Format)
			}
			h.Start, first = hd.Start, hd.Format == firstFormat
			continue
		}
		if n > most+1 {
			return nil, fmt.Errorf("%w: it has more than %d records", ErrCorrupt, most)
		}
		if err := h.decode(d, line, reasons); err != nil {
			return nil, fmt.Errorf("%w: line %d: %w", ErrCorrupt, n, err)
		}
	}
}

func (h *History) decode(d *decoder, line []byte, reasons map[string]string) error {
	rest, ok := bytes.CutPrefix(line, []byte(`["`))
	if !ok {
		return errors.New("not a record")
	}
	t, body, ok := bytes.Cut(rest, []byte(`",`))
	if !ok {
		return errors.New("not a record")
	}
	body, ok = bytes.CutSuffix(body, []byte("]\n"))
	if !ok {
		return errors.New("not a record")
	}
	if d.longOp != nil && string(t) != tOpPart {
		return errUnfinishedOp
	}
	switch string(t) {
	case tOp:
		return h.decodeOp(d, body)
	case tOpPart:
		return h.decodePart(d, body)
	case tItem:
		return push(d, &h.Items, body)
	case tDrain:
		return push(d, &h.Drains, body)
	case tDelivery:
		return push(d, &h.Deliveries, body)
	case tHealth:
		if err := push(d, &h.Health, body); err != nil {
			return err
		}
		x := &h.Health[len(h.Health)-1]
		key := x.Node + "/" + x.Probe
		if x.Reason != "" {
			reasons[key] = x.Reason
		} else {
			x.Reason = reasons[key]
		}
		if x.Reason == noReason {
			x.Reason = ""
		}
		return nil
	case tReplica:
		return push(d, &h.Replicas, body)
	case tConn:
		return push(d, &h.Conns, body)
	case tEvent:
		return push(d, &h.Events, body)
	case tTraffic:
		return push(d, &h.Traffic, body)
	case tInventory:
		return push(d, &h.Inventories, body)
	case tPull:
		return push(d, &h.Pulls, body)
	}
	return fmt.Errorf("unknown record type %q", t)
}

func (h *History) decodeOp(d *decoder, body []byte) error {
	if err := push(d, &h.Ops, body); err != nil {
		return err
	}
	restoreBinary(&h.Ops[len(h.Ops)-1])
	return nil
}

func push[T any](d *decoder, s *[]T, body []byte) error {
	if len(body) == 0 || body[0] != '{' { // null would decode, to a record of zeros
		return errors.New("not a record")
	}
	n := len(*s)
	if n == cap(*s) { // append grows a long slice by a quarter, and would copy each record five times
		*s = slices.Grow(*s, n/2+1)
	}
	*s = (*s)[:n+1]
	return d.decode(body, &(*s)[n])
}

// DecodeJSON decodes exactly one JSON value. Unknown fields and anything after the value are
// errors.
func DecodeJSON(b []byte, into any) error { return newDecoder().decode(b, into) }

// decoder is [DecodeJSON] for many objects: it keeps its buffers. It is of no use after an error.
type decoder struct {
	input bytes.Reader
	json  *json.Decoder

	longOp []byte // the parts so far of an operation that spans several lines
}

func newDecoder() *decoder {
	d := &decoder{}
	d.json = json.NewDecoder(&d.input)
	d.json.DisallowUnknownFields()
	return d
}

func (d *decoder) decode(b []byte, into any) error {
	b = bytes.TrimRight(b, " \t\r\n")
	end := d.json.InputOffset() + int64(len(b))
	d.input.Reset(b)
	if err := d.json.Decode(into); err != nil {
		return fmt.Errorf("decode: %w", err)
	}
	if d.json.InputOffset() != end {
		return errors.New("decode: something follows the value")
	}
	return nil
}
