package calls

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestTheEndOfARestoreIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		const account = server.JetStreamStoreDir + "/BUS/"
		err := os.CopyFS(dir, fstest.MapFS{account + restoreMarkerDir + "/DONE": {}, account + restoreMarkerDir + "/S": {},
			account + "streams/S/msgs/1.blk": {}})
		if err != nil {
			t.Fatal(err)
		}
		synctrace.Record(t, dir, func() error {
			return removeMarker(filepath.Join(dir, account, restoreMarkerDir, "DONE"))
		}).WantDurable()
		synctrace.Record(t, dir, func() error { return DropUnfinishedRestores(dir, "BUS", slog.New(slog.DiscardHandler)) }).
			WantDurable().WantOrder("remove */streams/S", "sync */streams", "remove */"+restoreMarkerDir+"/S")
	})
}
