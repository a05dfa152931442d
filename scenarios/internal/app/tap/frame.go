package tap

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
)

const (
	bufferSize = 32 << 10
	maxLine    = 1 << 20
	maxPayload = 1 << 30
	crlf       = "\r\n"
)

// frame is one operation of the client protocol. Its bytes are valid until the next one is read.
type frame struct {
	op   string // in upper case
	rest string // of the first line
	raw  []byte // all of it; what is forwarded

	// Of PUB, HPUB, MSG and HMSG, which have the op PUB or MSG.
	subject, sid, reply string
	header, payload     []byte
}

// read replaces f with the next frame. A line that it does not understand is a frame without an op:
// the server says what is wrong with it.
func (f *frame) read(r *bufio.Reader) error {
	*f = frame{raw: f.raw[:0]}
	for {
		part, err := r.ReadSlice('\n')
		if f.raw = append(f.raw, part...); err == nil {
			break
		}
		if !errors.Is(err, bufio.ErrBufferFull) || len(f.raw) > maxLine {
			return err
		}
	}
	line := strings.TrimRight(string(f.raw), crlf)
	if f.op = line; strings.ContainsAny(line, " \t{") {
		at := strings.IndexAny(line, " \t{")
		f.op, f.rest = line[:at], strings.TrimLeft(line[at:], " \t")
	}
	switch f.op = strings.ToUpper(f.op); f.op {
	case "PUB", "HPUB", "MSG", "HMSG":
		return f.readMessage(r)
	}
	return nil
}

func (f *frame) args() []string {
	return strings.FieldsFunc(f.rest, func(r rune) bool { return r == ' ' || r == '\t' })
}

// readMessage reads what follows "subject [sid] [reply] [header size] size".
func (f *frame) readMessage(r *bufio.Reader) error {
	op, withHeader := strings.CutPrefix(f.op, "H")
	args, size := cutSize(f.args())
	header, names := 0, 1
	if withHeader {
		args, header = cutSize(args)
	}
	if op == "MSG" {
		names = 2
	}
	if f.op = ""; header < 0 || header > size || len(args) < names || len(args) > names+1 {
		return nil
	}
	if f.op, f.subject, f.sid = op, args[0], args[names-1]; len(args) > names {
		f.reply = args[names]
	}
	at := len(f.raw)
	for left := size + len(crlf); left > 0; { // a size alone takes no memory
		have, more := len(f.raw), min(left, maxLine)
		f.raw, left = slices.Grow(f.raw, more)[:have+more], left-more
		if _, err := io.ReadFull(r, f.raw[have:]); err != nil {
			return err
		}
	}
	f.header, f.payload = f.raw[at:at+header], f.raw[at+header:at+size]
	return nil
}

// cutSize takes the last argument as a size, which is -1 if it is none.
func cutSize(args []string) ([]string, int) {
	if last := len(args) - 1; last >= 0 {
		if n, err := strconv.Atoi(args[last]); err == nil && n <= maxPayload {
			return args[:last], n
		}
	}
	return nil, -1
}

// drop forwards nothing.
func (f *frame) drop() { f.raw = f.raw[:0] }

// replace forwards a publish with another payload, and without a reply subject.
func (f *frame) replace(payload string) {
	f.raw = fmt.Appendf(f.raw[:0], "PUB %s %d\r\n%s\r\n", f.subject, len(payload), payload)
}

// status is such as "503" or "100 Idle Heartbeat", and "" for an ordinary message.
func (f *frame) status() string {
	line, _, _ := bytes.Cut(f.header, []byte(crlf))
	_, status, _ := bytes.Cut(line, []byte(" "))
	return string(bytes.TrimSpace(status))
}

// headers yields names and values.
func (f *frame) headers() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		_, lines, _ := strings.Cut(string(f.header), crlf)
		for line := range strings.Lines(lines) {
			if name, value, ok := strings.Cut(line, ":"); ok && !yield(name, strings.TrimSpace(value)) {
				return
			}
		}
	}
}
