package replay

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// TestAnEditExplainsAMissingMessage has a stream without limits that lacks the first message of its log.
func TestAnEditExplainsAMissingMessage(t *testing.T) {
	t.Parallel()
	m, check := newMachine(t)
	log := &raftLogTail{log: store.Stream{Name: "S-R3F", Dir: t.TempDir()}, lastSeq: 2, commitIndex: 2}
	for range log.lastSeq {
		seq, at, err := m.Store().StoreMsg("S", nil, nil, 0)
		check(err)
		log.steps = append(log.steps, logStep{entry: store.Entry{Position: store.Position{Index: seq}},
			lastSeq: seq, timestamp: at})
	}
	_, err := m.Store().RemoveMsg(1)
	files, errFiles := newRecorder(m.Store(), nil, func(err error) { check(err) })
	check(err, errFiles, os.Mkdir(filepath.Join(log.log.Dir, "snapshots"), 0o700))

	for edited, want := range map[time.Duration]int{-time.Hour: 0, time.Hour: 2} {
		at := time.Now().Add(edited)
		check(os.Chtimes(filepath.Join(files.appender.Dir(), server.JetStreamMetaFile), at, at))
		if skipped, err := log.skipApplied(m, m.Config(), files, true); skipped != want {
			t.Errorf("edited %v after the messages: %d entries are skipped, want %d: %v", edited, skipped, want, err)
		}
	}
}

// newMachine returns an empty stream, and a function that ends the test at an error.
func newMachine(t *testing.T) (seam.Machine, func(...error)) {
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	nc := servertest.Connect(t, srv)
	_, err := nc.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S","storage":"file"}`), servertest.WaitTimeout)
	check(err)
	m, _ := seam.FindStream(srv, "$G", "S")
	return m, check
}
