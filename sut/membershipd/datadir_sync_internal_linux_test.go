package membershipd

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
)

func TestANewDataDirectoryIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		root := t.TempDir()
		cfg := DefaultConfig()
		cfg.Name, cfg.DataDir, cfg.Log = "n1", filepath.Join(root, "new/data"), slog.New(slog.DiscardHandler)
		synctrace.Record(t, root, func() error {
			release, err := claimDataDir(cfg)
			if err != nil {
				return err
			}
			return release()
		}).WantDurable("new/data/" + lockFile)
		synctrace.Record(t, root, func() error {
			_, err := loadOrCreateIdentity(filepath.Join(cfg.DataDir, "identity"))
			return err
		}).WantDurable()

		s := newNode(cfg, cfg.Log, nil).store
		synctrace.Record(t, root, func() error {
			var err error
			synctest.Test(t, func(t *testing.T) { // it waits until the probe has stopped writing
				go s.disk.Run(t.Context())
				err = s.waitForDisk(t.Context())
			})
			return err
		}).WantOrder("create new/data/"+diskprobe.File, "sync new/data")
	})
}

func TestARecoveryIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		root := t.TempDir()
		dir := filepath.Join(root, "data")
		file := &fstest.MapFile{Data: []byte("content")}
		if err := os.CopyFS(dir, fstest.MapFS{identityFile: file, storeFolder + "/BUS/1.blk": file}); err != nil {
			t.Fatal(err)
		}
		r := &Recovery{dir: dir, stagingDir: stagingDir(dir)}
		synctrace.Record(t, root, func() error {
			if err := r.stage(t.Context()); err != nil {
				return err
			}
			return r.beginExchange()
		}).WantDurable().WantOrder("sync data", "sync */BUS", "rename data/"+storeFolder+" *")
	})
}
