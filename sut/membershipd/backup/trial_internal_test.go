package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server/archive"

	"github.com/unibus/unibus/sut/base/await"
)

// message returns a message that was stored an hour ago.
func message(seq uint64, ttl string, size int) entry {
	var headers string
	if ttl != "" {
		headers = "NATS/1.0\r\nNats-TTL: " + ttl + "\r\n\r\n"
	}
	return entry{archive.Header{Name: "s", Sequence: seq, HeaderSize: int64(len(headers)),
		Timestamp: time.Now().Add(-time.Hour).UnixNano()}, append([]byte(headers), make([]byte, size)...)}
}

func consumer(name string, replicas int) entry {
	return entry{archive.Header{Name: consumerEntry + name}, fmt.Appendf(nil, `{"state":{},"config":`+
		`{"durable_name":%q,"ack_policy":"explicit","num_replicas":%d}}`, name, replicas)}
}

// forge writes a backup of a stream that had three messages. Without counts it is that of a release
// which did not count messages.
func forge(t *testing.T, settings fields, counts map[string]uint64, entries []entry) string {
	t.Helper()
	consumers := 0
	for _, e := range entries {
		if e.isConsumer() {
			consumers++
		}
	}
	config, err := settings.set(json.RawMessage(`{"name":"S","subjects":["s"],"retention":"limits","num_replicas":3}`))
	held := fmt.Appendf(nil, `{"messages":3,"first_seq":1,"last_seq":3,"consumer_count":%d}`, consumers)
	f, err2 := os.Create(filepath.Join(t.TempDir(), "backup.tar"))
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	w := writer{scratchFile{file: f},
		manifest{Format: manifestFormat, SHA256: map[string]string{}, Messages: counts}}
	err = w.addJSON(streamsDir+"S"+metaPart, meta{config, held})
	err2 = w.addFrom(streamsDir+"S"+dataPart, func(out io.Writer) error {
		return writeEntries(out, func(add func(entry) error) error {
			err := add(entry{archive.Header{Name: stateEntry}, held})
			for _, e := range append(entries, entry{}) {
				err = errors.Join(err, add(e))
			}
			return err
		})
	})
	if err := errors.Join(err, err2, w.addJSON(manifestPart, w.manifest), w.close(), f.Close()); err != nil {
		t.Fatal(err)
	}
	return f.Name()
}

func TestVerify(t *testing.T) {
	t.Parallel()
	one, two, three := message(1, "", 1), message(2, "", 1), message(3, "", 1)
	// With these, the third message is the first of another slice.
	sliced := []entry{consumer("a", 0), one, message(2, "", sliceBytes)}
	for name, c := range map[string]struct {
		settings fields
		counts   map[string]uint64
		entries  []entry
		expired  uint64
		refusal  string
	}{
		"ttl": {settings: fields{"allow_msg_ttl": true, "subject_delete_marker_ttl": time.Minute},
			entries: []entry{message(1, "5s", 1), message(2, "2h", 1), message(3, "60", 1)}, expired: 2},
		"max_age": {settings: fields{"allow_msg_ttl": true, "max_age": time.Minute},
			entries: []entry{one, message(2, "never", 1), three}, expired: 2},
		"above max_payload": {entries: []entry{one, message(2, "", 1<<20+100), three}},
		"above max_msg_size": {settings: fields{"max_msg_size": 10, "sealed": true},
			entries: []entry{one, message(2, "", 100), three}},
		"consumers": {settings: fields{"max_consumers": 1, "retention": "interest"},
			entries: []entry{consumer("a", 3), consumer("b", 0), one, two, three}},
		"removed during the copy": {settings: fields{"max_msgs": 3}, entries: []entry{two, three}},
		"deleted during the copy": {counts: map[string]uint64{"S": 2}, entries: []entry{two, three}},
		"lacks a message":         {entries: []entry{one, three}, refusal: "has 2 of its 3 messages"},
		"lacks a counted message": {settings: fields{"allow_msg_ttl": true}, counts: map[string]uint64{"S": 3},
			entries: []entry{message(1, "5s", 1), three}, refusal: "but 3 were saved"},
		"slices": {settings: fields{"max_msgs": 3, "max_msgs_per_subject": 3}, entries: append(sliced, three)},
		"slices above max_msgs": {settings: fields{"max_msgs": 2}, entries: append(sliced, three),
			refusal: "max_msgs is 2"},
		"slices above max_msgs_per_subject": {settings: fields{"max_msgs_per_subject": 2},
			entries: append(sliced, three), refusal: "max_msgs_per_subject is 2"},
		"unknown setting": {settings: fields{"from_the_future": true}, entries: []entry{one, two, three},
			refusal: "from_the_future"},
		"bad later slice":      {entries: append(sliced, message(3, "soon", 1)), refusal: "message TTL"},
		"too large for a node": {entries: []entry{one, two, message(3, "", nodePayload+1)}, refusal: "exceeds maximum"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, err := Open(t.Context(), forge(t, c.settings, c.counts, c.entries))
			if err == nil {
				defer f.Close() //nolint:errcheck // only read
				err = f.Try(t.Context(), func(string, int64) {})
			}
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Errorf("got %v, want %q", err, c.refusal)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if s := f.Streams[0]; s.Expired != c.expired || strings.Contains(s.String(), "expired") != (c.expired > 0) {
				t.Errorf("got %s, want %d expired messages", s, c.expired)
			}
		})
	}
}

// TestVerifyOnASlowDisk has the folder of an earlier deletion in the way of the next one.
func TestVerifyOnASlowDisk(t *testing.T) {
	f := sure(Open(t.Context(), forge(t, nil, nil,
		[]entry{message(1, "", 1), message(2, "", sliceBytes), message(3, "", 1)})))
	defer f.Close() //nolint:errcheck // only read
	t.Setenv("TMPDIR", t.TempDir())
	inTheWay := false
	err := f.Try(t.Context(), func(string, int64) {
		for _, dir := range sure(filepath.Glob(filepath.Join(os.TempDir(), "*", "jetstream"))) {
			inTheWay = inTheWay || os.MkdirAll(filepath.Join(dir, "$G", "streams", ".S", "msgs"), 0o700) == nil
		}
	})
	if err != nil || !inTheWay {
		t.Errorf("a folder was in the way: %t; %v", inTheWay, err)
	}
}

func TestVerifyOutlastsAPause(t *testing.T) {
	t.Parallel()
	f := sure(Open(t.Context(), forge(t, nil, nil, []entry{message(1, "", 1), message(2, "", 1), message(3, "", 1)})))
	defer f.Close() //nolint:errcheck // only read
	paused := false
	err := f.Try(t.Context(), func(_ string, read int64) {
		if read > 0 && !paused {
			paused = await.Sleep(t.Context(), chunkTimeout+time.Second)
		}
	})
	if err != nil || !paused {
		t.Errorf("paused: %t; %v", paused, err)
	}
}

func TestInOrder(t *testing.T) {
	t.Parallel()
	stream := func(name string, limit int64, origins ...string) Stream {
		s := Stream{Name: name, config: config{Name: name, MaxMsgSize: limit}}
		for _, o := range origins {
			s.config.Sources = append(s.config.Sources, origin{Name: o})
		}
		return s
	}
	for want, streams := range map[string][]Stream{
		"CBA": {stream("A", 0, "B"), stream("B", 0, "C"), stream("C", 0)},
		"BA":  {stream("A", 100), stream("B", 10, "A")},
		"ZAB": {stream("A", 0), stream("B", 0, "A"), stream("Z", 0, "A", "B")}, // a cycle to nats-server
	} {
		var got string
		for _, s := range inCreationOrder(streams) {
			got += s.Name
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
