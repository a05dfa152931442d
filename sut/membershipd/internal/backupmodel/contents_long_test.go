//go:build long

package backupmodel

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go/jetstream"
)

// This file reads backup files and live streams, and translates their messages into the model's items. It reads both
// as nats-server snapshots, which leaves a work queue unchanged and shares no code with the commands under test.

func messageWrite(subject, value string) request {
	return request{target: "message " + value, value: value, aliases: []string{subject}}
}

func keyWrite(subject, value string) request {
	return request{target: "key " + subject, value: value, aliases: []string{subject}}
}

func objectWrite(name, value string) request { return request{target: "object " + name, value: value} }

func sequenceAlias(seq uint64) string { return fmt.Sprint("sequence ", seq) }

// unreadable is appended to the value of an object whose chunks do not match its digest.
const unreadable = " (unreadable)"

// valueOf returns the value in a payload, or absent for the empty payload of a delete marker.
func valueOf(payload []byte) string {
	value, _, _ := bytes.Cut(payload, []byte("\n"))
	return string(value)
}

type message struct {
	subject string
	seq     uint64
	payload []byte
}

func parseSnapshot(snapshot io.Reader) (messages []message, _ error) {
	entries := archive.NewReader(s2.NewReader(snapshot))
	for {
		header, err := entries.Next()
		if err != nil {
			return nil, err
		}
		if header.Sequence == 0 && header.Name == "" { // the end marker
			return messages, nil
		}
		data, err := io.ReadAll(entries)
		if err != nil {
			return nil, err
		}
		if header.Sequence > 0 { // the other entries hold the stream's state and its consumers
			messages = append(messages, message{header.Name, header.Sequence, data[header.HeaderSize:]})
		}
	}
}

// readBackup returns the messages in a backup file, by stream name.
func readBackup(t *testing.T, file string) map[string][]message {
	t.Helper()
	data, err := os.ReadFile(file)
	must(t, err)
	streams := map[string][]message{}
	for parts := tar.NewReader(bytes.NewReader(data)); ; {
		header, err := parts.Next()
		if errors.Is(err, io.EOF) {
			return streams
		}
		must(t, err)
		if strings.HasPrefix(header.Name, "streams/") && path.Ext(header.Name) == ".s2" {
			streams[path.Base(path.Dir(header.Name))], err = parseSnapshot(parts)
			must(t, err)
		}
	}
}

// readStream returns the messages of a live stream.
func readStream(t *testing.T, js jetstream.JetStream, name string) (messages []message) {
	t.Helper()
	retry(t, "read "+name, func(ctx context.Context) error {
		chunks, err := js.Conn().SubscribeSync(js.Conn().NewInbox())
		if err != nil {
			return err
		}
		defer chunks.Unsubscribe() //nolint:errcheck // fails only with the connection
		body := fmt.Sprintf(`{"deliver_subject":%q,"no_consumers":true}`, chunks.Subject)
		if _, err := callAPI(ctx, js, "STREAM.SNAPSHOT."+name, body); err != nil {
			return err
		}
		var snapshot bytes.Buffer
		for {
			chunk, err := chunks.NextMsgWithContext(ctx)
			if err != nil {
				return err
			}
			if len(chunk.Data) == 0 {
				messages, err = parseSnapshot(&snapshot)
				return err
			}
			snapshot.Write(chunk.Data)
			_ = chunk.Respond(nil) // flow control, which not every chunk asks for
		}
	})
	return messages
}

// writesIn returns the writes that have stored the messages, in their order.
func (s *stream) writesIn(messages []message) (writes history) {
	if s.kind == objectStore {
		return objectWritesIn(messages)
	}
	for _, m := range messages {
		if strings.HasSuffix(m.subject, "."+probeToken) {
			continue
		}
		w := messageWrite(m.subject, valueOf(m.payload))
		if s.keys != nil {
			w = keyWrite(m.subject, valueOf(m.payload))
		}
		w.aliases = append(w.aliases, sequenceAlias(m.seq))
		writes = append(writes, w)
	}
	return writes
}

func objectWritesIn(messages []message) (writes history) {
	chunksByID := map[string][]byte{}
	for _, m := range messages {
		if _, id, isChunk := strings.Cut(m.subject, ".C."); isChunk {
			chunksByID[id] = append(chunksByID[id], m.payload...)
		}
	}
	for _, m := range messages {
		if !strings.Contains(m.subject, ".M.") {
			continue
		}
		var info jetstream.ObjectInfo
		err := json.Unmarshal(m.payload, &info)
		digest := sha256.New()
		digest.Write(chunksByID[info.NUID])
		w := objectWrite(info.Name, info.Description)
		if info.Deleted {
			w.value = absent
		} else if err != nil || info.Digest != jetstream.GetObjectDigestValue(digest) {
			w.value += unreadable
		}
		writes = append(writes, w)
	}
	return writes
}

// contentsOf returns the items that a client would find in a stream with these messages.
func (s *stream) contentsOf(messages []message) contents {
	items := contents{}
	for _, w := range s.writesIn(messages) {
		items[w.target] = w.value
		if s.kind == historyBucket && w.value != absent {
			items[revision(w)] = w.value
		}
	}
	return items
}
