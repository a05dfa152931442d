package replay_test

import (
	"os"
	"path/filepath"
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
