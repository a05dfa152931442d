//go:build long

package cluster_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing/fstest"
)

// A secretsCache has the secrets of one list of nodes. To make them takes dozens of calls of openssl.
type secretsCache struct {
	mu    sync.Mutex
	files fstest.MapFS
}

var deskSecrets, siteSecrets secretsCache

// giveCerts gives the desk the secrets of the filled list, whatever its own list says.
func (d desk) giveCerts() { deskSecrets.copyTo(d, filled) }

func (s site) giveCerts() { siteSecrets.copyTo(s.desk, s.read(s.nodes)) }

func (c *secretsCache) copyTo(d desk, nodes string) {
	d.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files == nil {
		c.files = newDesk(d.t, nodes).newSecrets()
	}
	if err := os.CopyFS(d.certs, c.files); err != nil {
		d.t.Fatal(err)
	}
}

func (d desk) newSecrets() fstest.MapFS {
	d.t.Helper()
	d.makeCerts()
	files := fstest.MapFS{}
	err := fs.WalkDir(os.DirFS(d.certs), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name] = &fstest.MapFile{Data: []byte(d.read(filepath.Join(d.certs, name)))}
		}
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return files
}
