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

// This file parses the NATS client protocol for the tap, the proxy that records the traffic between the user's
// application and the servers. The parser keeps each frame's original bytes and forwards malformed lines unchanged,
// so that the application gets the server's own error.

const (
	bufferSize = 32 << 10
	maxLine    = 1 << 20
	maxPayload = 1 << 30
	crlf       = "\r\n"
)

// A frame is one protocol operation. Its byte slices are valid until the next read.
type frame struct {
	op   string // in upper case
	rest string // remainder of the control line
	raw  []byte // the bytes to forward

	// Set only for messages. HPUB and HMSG are normalized to the ops PUB and MSG.
	subject, sid, reply string
	header, payload     []byte
}

// read replaces f with the next frame. A message with a malformed control line gets an empty op.
func (f *frame) read(r *bufio.Reader) error {
	*f = frame{raw: f.raw[:0]}
	for {
		part, err := r.ReadSlice('\n')
		f.raw = append(f.raw, part...)
		if err == nil {
			break
		}
		if !errors.Is(err, bufio.ErrBufferFull) || len(f.raw) > maxLine {
			return err
		}
	}
	line := strings.TrimRight(string(f.raw), crlf)
	f.op = line
	if at := strings.IndexAny(line, " \t{"); at >= 0 { // JSON may follow without a space, as in CONNECT{...}
		f.op, f.rest = line[:at], strings.TrimLeft(line[at:], " \t")
	}
	f.op = strings.ToUpper(f.op)
	switch f.op {
	case "PUB", "HPUB", "MSG", "HMSG":
		return f.readMessage(r)
	}
	return nil
}

func (f *frame) args() []string {
	return strings.FieldsFunc(f.rest, func(r rune) bool { return r == ' ' || r == '\t' })
}

// readMessage parses the arguments "subject [sid] [reply] [header size] size", and reads the body.
func (f *frame) readMessage(r *bufio.Reader) error {
	op, withHeader := strings.CutPrefix(f.op, "H")
	args, size := cutSize(f.args())
	headerSize := 0
	minArgs := 1 // the subject
	if withHeader {
		args, headerSize = cutSize(args)
	}
	if op == "MSG" {
		minArgs = 2 // the subject and the sid
	}
	validSizes := 0 <= headerSize && headerSize <= size
	hasReply := len(args) == minArgs+1
	if !validSizes || len(args) != minArgs && !hasReply {
		f.op = "" // malformed: forward the line, and read no body
		return nil
	}
	f.op = op
	f.subject = args[0]
	f.sid = args[minArgs-1] // meaningful only for MSG
	if hasReply {
		f.reply = args[minArgs]
	}
	at := len(f.raw)
	for left := size + len(crlf); left > 0; { // grow in steps, so that a bogus size allocates little
		have, more := len(f.raw), min(left, maxLine)
		f.raw = slices.Grow(f.raw, more)[:have+more]
		left -= more
		if _, err := io.ReadFull(r, f.raw[have:]); err != nil {
			return err
		}
	}
	f.header, f.payload = f.raw[at:at+headerSize], f.raw[at+headerSize:at+size]
	return nil
}

// cutSize removes the last argument and returns it as a size, or -1 if it is not a valid size.
func cutSize(args []string) ([]string, int) {
	if last := len(args) - 1; last >= 0 {
		if n, err := strconv.Atoi(args[last]); err == nil && n <= maxPayload {
			return args[:last], n
		}
	}
	return nil, -1
}

// drop prevents f from being forwarded.
func (f *frame) drop() { f.raw = f.raw[:0] }

func (f *frame) dropped() bool { return len(f.raw) == 0 }

// replace turns f into a PUB to the same subject with the given payload and no reply subject.
func (f *frame) replace(payload string) { f.raw = appendPublish(f.raw[:0], f.subject, payload) }

func appendPublish(frames []byte, subject, payload string) []byte {
	return fmt.Appendf(frames, "PUB %s %d\r\n%s\r\n", subject, len(payload), payload)
}

// status returns the header's status, such as "503" or "100 Idle Heartbeat", or "" for an ordinary
// message.
func (f *frame) status() string {
	line, _, _ := bytes.Cut(f.header, []byte(crlf))
	_, status, _ := bytes.Cut(line, []byte(" "))
	return string(bytes.TrimSpace(status))
}

// headers iterates over the header's names and values.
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
