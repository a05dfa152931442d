package membershipd

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const ownerOfN1 = `{"name":"n1","cluster":"unibus"}`

// putFiles creates files with the same content below dir.
func putFiles(t *testing.T, dir, content string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
}

func listFiles(t *testing.T, dir string) (all []string) {
	t.Helper()
	if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		all = append(all, path)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestStoreOfAPlainServer(t *testing.T) {
	t.Parallel()
	const (
		meta    = "jetstream/SYS/_js_/_meta_/meta.inf"
		control = "jetstream/CONTROL/streams/KV_UNIBUS_users/meta.inf"
		bus     = "jetstream/BUS/streams/ORDERS/meta.inf"
		global  = "jetstream/$G/streams/ORDERS/meta.inf"
	)
	for name, c := range map[string]struct {
		files         []string
		refused, logs string
	}{
		"store_dir":                {[]string{global, "jetstream/SHOP/streams/A/meta.inf"}, "$G/ORDERS, SHOP/A", ""},
		"its jetstream folder":     {[]string{"$G/streams/ORDERS/meta.inf"}, "$G/ORDERS", ""},
		"store_dir ends alike":     {[]string{"jetstream/" + global}, "$G/ORDERS", ""},
		"the same account names":   {[]string{meta, bus}, "BUS/ORDERS", ""},
		"a member without streams": {[]string{"jetstream/$SYS/_js_/_meta_/meta.inf"}, "no stream on this node", ""},
		"claimed, never started":   {[]string{identityFile, global}, "$G/ORDERS", ""},
		"empty":                    {nil, "", ""},
		"the node's own":           {[]string{identityFile, meta, bus, "damaged/1/" + global}, "", ""},
		"restored to a new host":   {[]string{meta, control, bus}, "", ""},
		"the node ran beside it":   {[]string{identityFile, meta, bus, global}, "", "$G/ORDERS"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log bytes.Buffer
			cfg := Config{Name: "n1", ClusterName: "unibus", DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(&log, nil))}
			putFiles(t, cfg.DataDir, ownerOfN1, c.files...)
			before := listFiles(t, cfg.DataDir)
			release, err := claimDataDir(cfg)
			if err == nil {
				err = release()
			}
			switch {
			case c.refused == "" && err != nil:
				t.Error(err)
			case c.refused != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c.refused)):
				t.Errorf("got %v, want a refusal that names %s", err, c.refused)
			case c.refused != "" && !slices.Equal(before, listFiles(t, cfg.DataDir)):
				t.Errorf("the refusal left %q", listFiles(t, cfg.DataDir))
			case !strings.Contains(log.String(), c.logs) || c.logs == "" && log.Len() > 0:
				t.Errorf("the log has %q, want %q", log.String(), c.logs)
			}
		})
	}
}

// A node that an earlier release started beside a plain store runs, and its status names the streams.
func TestStatusNamesStreamsThatAreNotServed(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	c.stop(0)
	putFiles(t, c.confs[0].DataDir, "{}", "jetstream/SHOP/streams/ORDERS/meta.inf")
	c.start(0)
	untilTrue(t, "the node is ready, and names the stream", func() bool {
		return c.nodes[0].evaluator.View().Ready && strings.Contains(c.nodes[0].status().Posture.Why, "SHOP/ORDERS")
	})
}

// TestRecoveryIsKilled ends a recovery after each step. The next start has one whole store, and the
// old one is never gone.
func TestRecoveryIsKilled(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"plain", "linked store", "no room beside it"} {
		for steps, want := range []string{"old", "new", "new"} {
			root := t.TempDir()
			dir := filepath.Join(root, "data")
			if form == "no room beside it" { // too long for a suffix: as on a mount point, the rename fails
				dir = filepath.Join(root, strings.Repeat("d", 250))
			}
			putFiles(t, dir, ownerOfN1, identityFile)
			if form == "linked store" {
				if err := os.Symlink("../disk", filepath.Join(dir, storeFolder)); err != nil {
					t.Fatal(err)
				}
			}
			putFiles(t, storeDir(dir), "old", "block")
			r := &Recovery{dir: dir, stagingDir: stagingDir(dir)}
			err := r.stage(t.Context())
			putFiles(t, r.stagingDir, "new", "jetstream/block", "damaged/1/why.json")
			if steps >= 1 {
				err = errors.Join(err, r.beginExchange())
			}
			if steps >= 2 {
				err = errors.Join(err, move(filepath.Join(r.stagingDir, storeFolder), storeDir(dir)))
			}
			release, failed := claimDataDir(Config{Name: "n1", ClusterName: "unibus", DataDir: dir,
				Log: slog.New(slog.DiscardHandler)})
			if err := errors.Join(err, failed); err != nil {
				t.Fatalf("%s, %d steps: %v", form, steps, err)
			}
			got, err := os.ReadFile(filepath.Join(dir, "jetstream/block"))
			if err := errors.Join(err, release()); err != nil || string(got) != want {
				t.Errorf("%s, %d steps: the store is %q: %v", form, steps, got, err)
			}
			kept := slices.ContainsFunc(listFiles(t, root), func(path string) bool {
				b, _ := os.ReadFile(path) // directories have no content
				return string(b) == "old" && strings.Contains(path, "before-recovery-")
			})
			if steps > 0 && (!kept || !pathMissing(r.stagingDir) || pathMissing(filepath.Join(dir, "damaged/1/why.json"))) {
				t.Errorf("%s, %d steps: left %q", form, steps, listFiles(t, root))
			}
		}
	}
}
