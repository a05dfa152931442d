package replay_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/store"
)

// TestSnapshotCoversLocalWrites has two messages that are in no entry. Only a group's sole member writes those.
func TestSnapshotCoversLocalWrites(t *testing.T) {
	t.Parallel()
	for members, want := range map[byte]uint64{1: 3, 3: 1} {
		srv, messages := logged(t, `"storage":"file"`)
		write := func() { _, _, err := messages.StoreMsg("S", nil, nil, 0); must(t, err) }
		write()
		log := logWithSnapshot(t, messages, members)
		write()
		write()

		keeper := newKeeper(srv, log)
		must(t, keeper.PrepareReplay(t.Context(), "$G", "S"))

		snapshot, err := log.Snapshot()
		must(t, err)
		state, err := server.DecodeStreamState(snapshot.State())
		must(t, err)
		if _, alone := snapshot.Alone(); state.LastSeq != want || snapshot.Index != 1 || alone != (members == 1) {
			t.Errorf("%d members: %s ends at message %d, want %d", members, snapshot.Name, state.LastSeq, want)
		}
	}
}

// logWithSnapshot returns a Raft log without entries, whose snapshot has the store's present state.
func logWithSnapshot(t *testing.T, messages server.StreamStore, members byte) store.Stream {
	t.Helper()
	log := store.Stream{Name: "S-R3F", Dir: t.TempDir(),
		Config: store.Config{Metadata: map[string]string{"type": "stream", "account": "$G", "stream": "S"}}}
	state, err := messages.EncodedStreamState(0, false)
	must(t, err)
	one, peers := binary.LittleEndian.AppendUint64(nil, 1), []byte{members, 0, 0, 0, members, 0, 0, 0}
	file := slices.Concat(one, one, []byte{byte(len(peers)), 0, 0, 0}, peers, state, make([]byte, 8))
	must(t, os.Mkdir(filepath.Join(log.Dir, "msgs"), 0o700))
	must(t, os.Mkdir(filepath.Join(log.Dir, "snapshots"), 0o700))
	must(t, os.WriteFile(filepath.Join(log.Dir, "snapshots", "snap.1.1"), file, 0o600))
	return log
}
