package backup

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// interruptedRestore holds what "membershipd restore backup.tar" of release 0.8.0 left when it was killed after it
// had verified the stream SCANS, but before it had opened that stream. stream-info.json describes the fenced stream.
const interruptedRestore = "testdata/edd52e42/interrupted"

// openInterruptedRestore opens a copy of the backup, because a restore changes the journal next to it.
func openInterruptedRestore(t *testing.T) (*File, jetstream.StreamInfo) {
	dir := t.TempDir()
	sure(0, os.CopyFS(dir, os.DirFS(interruptedRestore)))
	file := sure(Open(t.Context(), filepath.Join(dir, "backup.tar")))
	t.Cleanup(func() { _ = file.Close() })
	var fenced jetstream.StreamInfo
	sure(0, json.Unmarshal(sure(os.ReadFile(filepath.Join(dir, "stream-info.json"))), &fenced))
	return file, fenced
}

func TestStoredRestoreJournalOpens(t *testing.T) {
	file, fenced := openInterruptedRestore(t)
	scans := file.Streams[slices.IndexFunc(file.Streams, func(s Stream) bool { return s.Name == "SCANS" })]
	command := Choice{Streams: []string{"ORDERS", "SCANS"}, Access: true}.commandDigest()
	entries, sameCommand := readJournal(file).find(scans, fenced.Created, command)
	if len(entries) != 1 || !sameCommand {
		t.Errorf("SCANS has the journal entries %q, from the same command: %t; want one that is", entries, sameCommand)
	}
}

// Without --replace, a restore may replace a stream only if it recognizes the stream as an unfinished upload.
func TestRestoreFinishesAStoredFencedStream(t *testing.T) {
	t.Parallel()
	file, fenced := openInterruptedRestore(t)
	l := restoreLab{startPlain(t, "", fenced.Config), file}
	// This stands in for the control API of a single node without users.
	sure(l.Conn().Subscribe("unibus.>", func(m *nats.Msg) { _ = m.Respond([]byte(`{"cluster_size": 1}`)) }))
	if _, err := l.restore(Choice{Streams: []string{"SCANS"}}); err != nil {
		t.Fatal(err)
	}
	got := sure(l.Stream(t.Context(), "SCANS")).CachedInfo()
	isOpen := got.Config.Description == "Scans" && slices.Equal(got.Config.Subjects, []string{"scans.*"})
	if got.State.Msgs != 40 || !isOpen {
		t.Errorf("SCANS has %d messages and the configuration %+v, want 40 and no fence", got.State.Msgs, got.Config)
	}
}
