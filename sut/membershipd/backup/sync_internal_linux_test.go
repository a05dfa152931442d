package backup

import (
	"path/filepath"
	"testing"

	"filippo.io/age"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestBackupsAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		s, dir := startPlain(t, "", jetstream.StreamConfig{Name: "S"}), t.TempDir()
		s.serveControlAPI()
		for _, recipients := range [][]age.Recipient{nil, {sure(age.GenerateHybridIdentity()).Recipient()}} {
			synctrace.Record(t, dir, func() error {
				request := Request{AllStreams: true, Recipients: recipients}
				return sure(Save(t.Context(), s.c, filepath.Join(dir, "backup.tar"), request, nil)).Close()
			}).WantOrder("sync .backup.tar.*", "rename * backup.tar", "sync .").WantDurable("*deleted*")
		}
		synctrace.Record(t, dir, func() error {
			_, err := journal{dir: filepath.Join(dir, "backup.tar.restoring")}.add(journalEntry{Stream: "S"})
			return err
		}).WantDurable()
	})
}
