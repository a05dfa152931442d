package replay

import (
	"os"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
)

// storedStream has the notes that a release left in the directory of a stream.
const storedStream = "../../testdata/cb3bef2b/notes/jetstream/BUS/streams/COPY"

func TestStoredAbsencesOpen(t *testing.T) {
	t.Parallel()
	m, check := newMachine(t)
	check(m.Store().SkipMsgs(1, 5))
	record := absence.Track(m, storedStream, true)
	for i, want := range []absence.Reason{absence.Removed, absence.Lost, absence.Lost, absence.Removed, absence.Unseen} {
		if got := record.Why(uint64(i + 1)); got != want {
			t.Errorf("message %d is absent for the reason %d, want %d", i+1, got, want)
		}
	}
}

func TestStoredPositionsOpen(t *testing.T) {
	t.Parallel()
	m, check := newMachine(t)
	cfg, warn := m.Config(), func(err error) { check(err) }
	cfg.Sources = []*server.StreamSource{{Name: "ORDERS"}}
	files, err := newRecorder(m.Store(), nil, warn)
	check(err, m.Store().UpdateConfig(&cfg), m.Store().SkipMsgs(1, 3))
	check(os.CopyFS(files.appender.Dir(), os.DirFS(storedStream)))
	restorePositions(files, false, warn)
	if got := m.Store().SourcesState(); got["ORDERS > >"].Seq != 3 {
		t.Errorf("the sources are at %+v", got)
	}
}
