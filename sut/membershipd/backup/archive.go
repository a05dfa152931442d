package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
)

// A snapshot is an archive of nats-server: the state, the consumers, the messages, and an entry
// without a name as its end. Only messages have a sequence.
const (
	stateEntry    = "state.json"
	consumerEntry = "consumers/"
)

// storeOverhead is about what a stream counts for a message beside its subject and content.
const storeOverhead = 30

// entry is one entry of a snapshot.
type entry struct {
	archive.Header
	content []byte // of a message: its headers, then its payload
}

func (e entry) isConsumer() bool { return e.Sequence == 0 && strings.HasPrefix(e.Name, consumerEntry) }
func (e entry) isState() bool    { return e.Sequence == 0 && e.Name == stateEntry }
func (e entry) isEnd() bool      { return e.Sequence == 0 && e.Name == "" }

func (e entry) hasHeader(name string) bool {
	return bytes.Contains(e.content[:e.HeaderSize], []byte("\r\n"+name+":"))
}

// header returns the value of one of the message's headers, or "".
func (e entry) header(name string) string {
	_, rest, _ := bytes.Cut(e.content[:e.HeaderSize], []byte("\r\n"+name+":"))
	line, _, _ := bytes.Cut(rest, []byte("\r\n"))
	return string(bytes.TrimSpace(line))
}

// ttl returns the message's own time to live: 0 if it has none, negative if it never expires.
func (e entry) ttl() time.Duration {
	_, rest, found := bytes.Cut(e.content[:e.HeaderSize], []byte(ttlHeader))
	if !found {
		return 0
	}
	line, _, _ := bytes.Cut(rest, []byte("\r\n"))
	value := string(bytes.TrimSpace(line))
	if strings.EqualFold(value, "never") {
		return -1
	}
	if d, err := time.ParseDuration(value); err == nil {
		return d.Truncate(time.Second)
	}
	seconds, _ := strconv.ParseInt(value, 10, 64) // the server refuses other values in a trial
	return time.Duration(seconds) * time.Second
}

// isDueSchedule reports whether the message is a schedule that fires only once, and whose time has come. The server
// removes such a schedule when it fires. A repeating schedule stays.
func (e entry) isDueSchedule() bool {
	at, firesOnce := strings.CutPrefix(e.header(server.JSSchedulePattern), "@at ")
	due, err := time.Parse(time.RFC3339, at)
	return firesOnce && err == nil && time.Until(due) < clockSlack
}

// expired reports whether the message has outlived its TTL or the stream's maximum age.
func (e entry) expired(now time.Time, c config) bool {
	age, ttl := time.Duration(now.UnixNano()-e.Timestamp), e.ttl()
	pastTTL := c.AllowTTL && ttl > 0 && age > ttl
	pastMaxAge := ttl >= 0 && c.MaxAge > 0 && age > c.MaxAge
	return pastTTL || pastMaxAge
}

// entryReader reads a snapshot.
type entryReader struct {
	in      *archive.Reader
	content bytes.Buffer
	last    uint64
}

func newEntryReader(r io.Reader) *entryReader {
	return &entryReader{in: archive.NewReader(s2.NewReader(r))}
}

// next returns an entry whose content is valid until the next call.
func (r *entryReader) next() (entry, error) {
	h, err := r.in.Next()
	if err == nil {
		r.content.Reset()
		_, err = r.content.ReadFrom(r.in)
	}
	if err != nil {
		return entry{}, fmt.Errorf("cut short or damaged after message %d: %w", r.last, err)
	}
	r.last = h.Sequence
	return entry{*h, r.content.Bytes()}, nil
}

// readEntries calls each with all entries up to the end. The content is valid only during the call.
func readEntries(r io.Reader, each func(entry) error) error {
	for in := newEntryReader(r); ; {
		e, err := in.next()
		if err != nil {
			return err
		}
		if err := each(e); err != nil || e.isEnd() {
			return err
		}
	}
}

// readMessages is like [readEntries], but leaves out all that is no message.
func readMessages(ctx context.Context, r io.Reader, each func(entry) error) error {
	return readEntries(r, func(e entry) error {
		if e.Sequence == 0 || ctx.Err() != nil {
			return ctx.Err()
		}
		return each(e)
	})
}

// writeEntries writes a snapshot with the entries that fill adds.
func writeEntries(w io.Writer, fill func(add func(entry) error) error, options ...s2.WriterOption) error {
	compressor := s2.NewWriter(w, append(options, s2.WriterConcurrency(1))...)
	out := archive.NewWriter(compressor)
	err := fill(func(e entry) error {
		e.PayloadSize = int64(len(e.content)) - e.HeaderSize
		if err := out.WriteHeader(&e.Header); err != nil {
			return err
		}
		_, err := out.Write(e.content)
		return err
	})
	return errors.Join(err, compressor.Close())
}

// piped calls read with what write writes. It returns when both have ended. An error of write is
// the error of the reader.
func piped(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(write(w))
	}()
	err := read(r)
	r.CloseWithError(err)
	<-done
	return err
}

// fields are changes to a JSON object, by key.
type fields map[string]any

// set returns the object with these fields. The other fields stay as they are, because a newer
// server has some that this program does not know.
func (f fields) set(object json.RawMessage) (json.RawMessage, error) {
	all := map[string]json.RawMessage{}
	if err := json.Unmarshal(object, &all); err != nil || all == nil {
		return nil, errors.Join(errors.New("not a JSON object"), err)
	}
	for key, value := range f {
		var err error
		if all[key], err = json.Marshal(value); err != nil {
			return nil, err
		}
	}
	return json.Marshal(all)
}

// savedConsumer is the content of a consumer's entry.
type savedConsumer struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
}

// check reads all messages of the copy, and describes them in s. Its progress is in bytes of the
// store.
func (s *Stream) check(ctx context.Context, r io.Reader, progress Progress) error {
	err := errors.Join(json.Unmarshal(s.meta.State, &s.state), json.Unmarshal(s.meta.Config, &s.config))
	if err != nil {
		return fmt.Errorf("read its state and settings: %w", err)
	}
	s.First, s.Last = s.state.First, s.state.Last
	var last uint64
	var stored, told int64
	now := time.Now()
	return readEntries(r, func(e entry) error {
		switch {
		case e.isConsumer():
			var c struct {
				Config struct {
					Durable string `json:"durable_name"`
				} `json:"config"`
			}
			if err := json.Unmarshal(e.content, &c); err != nil {
				return fmt.Errorf("%s: %w", e.Name, err)
			}
			if s.consumerCount++; c.Config.Durable != "" {
				s.Consumers = append(s.Consumers, c.Config.Durable)
			}
		case e.Sequence > 0:
			if e.Sequence <= last || e.Sequence > s.Last {
				return fmt.Errorf("message %d after %d: damaged", e.Sequence, last)
			}
			last, s.maxMsgSize = e.Sequence, max(s.maxMsgSize, int64(len(e.content)))
			if s.Messages++; e.expired(now, s.config) {
				s.Expired++
			} else if s.config.ignoresTTL(e) {
				s.ignoredTTLs++
			}
			stored += int64(len(e.Name)+len(e.content)) + storeOverhead
		}
		if stored-told >= chunkSize || e.isEnd() {
			told = stored
			progress.report(s.Name, stored)
		}
		return ctx.Err()
	})
}

// edited returns a snapshot in which edit adds what takes the place of each entry.
func edited(snapshot func(io.Writer) error, edit func(e entry, add func(entry) error) error) func(io.Writer) error {
	return func(out io.Writer) error {
		return piped(snapshot, func(in io.Reader) error {
			err := writeEntries(out, func(add func(entry) error) error {
				return readEntries(in, func(e entry) error { return edit(e, add) })
			})
			if err == nil {
				_, err = io.Copy(io.Discard, in) // lets the snapshot end, or fail
			}
			return err
		})
	}
}
