package snapshot

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// writeArchive writes a view in nats-server's format: the state, the consumers, the messages and an end marker, all
// compressed with S2. After an error the end marker is missing, so the archive cannot be restored.
func writeArchive(out *sender, view seam.View, consumers []server.SnapshotConsumerState, pins *pins) error {
	compressor := s2.NewWriter(out)
	err := writeEntries(archive.NewWriter(compressor), view, consumers, pins)
	if err != nil {
		out.abort(err) // or Close would wait until the receiver has taken what is still buffered
		_ = compressor.Close()
		return err
	}
	return compressor.Close()
}

func writeEntries(w *archive.Writer, view seam.View, consumers []server.SnapshotConsumerState, pins *pins) error {
	now, state := time.Now().UnixNano(), view.State
	state.Consumers = len(consumers) // a restore reads this many entries as consumers
	if err := writeEntry(w, store.Message{Subject: "state.json", Time: now, Payload: encode(state)}); err != nil {
		return err
	}
	for _, c := range consumers {
		limitTo(c.ConsumerState, state.LastSeq)
		if err := writeEntry(w, store.Message{Subject: consumerPrefix + c.Name, Time: now, Payload: encode(c)}); err != nil {
			return err
		}
	}

	var written uint64
	writeMessage := func(m store.Message) error {
		written++
		return writeEntry(w, m)
	}
	// A view has either messages in memory or pinned blocks.
	for i, m := range view.Messages {
		view.Messages[i] = seam.Message{} // frees the message if the stream has removed it
		err := writeMessage(store.Message{Seq: m.Seq, Time: m.Time, Subject: m.Subject, Header: m.Header, Payload: m.Body})
		if err != nil {
			return err
		}
	}
	if err := pins.readMessages(writeMessage); err != nil {
		return err
	}
	if written != state.Msgs {
		return fmt.Errorf("the stream's state has %s, but its store has %d", english.Plural(int(state.Msgs), "message", ""),
			written)
	}
	return writeEntry(w, store.Message{}) // the end marker
}

// writeEntry writes one entry of the archive. An entry that is not a message has no sequence, and its name in place of
// a subject.
func writeEntry(w *archive.Writer, m store.Message) error {
	err := w.WriteHeader(&archive.Header{Name: m.Subject, Timestamp: m.Time, Sequence: m.Seq,
		HeaderSize: int64(len(m.Header)), PayloadSize: int64(len(m.Payload))})
	if err != nil {
		return err
	}
	if _, err := w.Write(m.Header); err != nil {
		return err
	}
	_, err = w.Write(m.Payload)
	return err
}
