package replay_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/internal/mark"
)

// A deletion after an eviction must move the mark. If that write fails, the next deletion must repeat it.
func TestFailedMarkWriteIsRetried(t *testing.T) {
	t.Parallel()
	store := recorded(t, `"max_msgs":5`)
	reliesOnLog(t, store).Store(false) // otherwise every update retries, to record the last block in the mark
	for range 6 {
		_, _, err := store.StoreMsg("S", nil, nil, 0)
		must(t, err)
	}
	dir := appender(t, store).Dir()
	markFile := filepath.Join(dir, "msgs", "mark.db")
	must(t, os.RemoveAll(markFile))
	must(t, os.Mkdir(markFile, 0o700)) // makes the write fail
	_, err := store.RemoveMsg(3)
	must(t, err)
	must(t, os.Remove(markFile))
	_, err = store.RemoveMsg(4)
	must(t, err)
	if got := mark.Read(dir).FirstSeq; got != 2 {
		t.Errorf("the mark begins at %d, want 2", got)
	}
}

// The stream has an eviction from before the recorder existed, and at first too many gaps for a backfill.
func TestPostponedBackfillIsRetried(t *testing.T) {
	t.Parallel()
	srv, store := logged(t, `"max_msgs_per_subject":1`)
	write := func(subject string) uint64 {
		seq, _, err := store.StoreMsg(subject, nil, nil, 0)
		must(t, err)
		return seq
	}
	remove := func(seq uint64) {
		_, err := store.RemoveMsg(seq)
		must(t, err)
	}
	oldest := write("oldest")
	must(t, store.SkipMsgs(oldest+1, 20_000))
	first := write("first")
	write("key")
	latestValue := write("key")
	other := write("other")
	last := write("last")
	must(t, newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"))

	remove(other)
	remove(oldest) // the skipped sequences are no longer gaps
	remove(latestValue)
	if got, want := sequences(reopened(t, srv, store)), []uint64{first, last}; !slices.Equal(got, want) {
		t.Errorf("the files have %d, want %d", got, want)
	}
}
