// Package fusemount serves a powerfs.FS to the kernel through FUSE. It can also hold back all
// operations, which is how a power failure starts.
package fusemount

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// Mount is a mounted file system.
type Mount struct {
	dir    string
	fs     *powerfs.FS
	server *fuse.Server
	raw    *raw
}

// Options of a mount.
type Options struct {
	Shared    bool      // lets other users in; needs root, or user_allow_other in /etc/fuse.conf
	Log       io.Writer // the library's log; nil for none
	CacheDirs bool      // see [cluster.Spec]
}

// Without a cache, each part of a path costs two requests.
const (
	dirLifetime = 100 * time.Millisecond
	dirsExpired = dirLifetime + 30*time.Millisecond // the kernel counts in ticks of up to 10 ms
)

// New mounts fs at dir, an empty directory.
func New(fs *powerfs.FS, dir string, o Options) (*Mount, error) {
	if o.Log == nil {
		o.Log = io.Discard
	}
	r := &raw{RawFileSystem: fuse.NewDefaultRawFileSystem(), fs: fs, files: map[uint64]*powerfs.Handle{},
		dirs: map[uint64][]powerfs.Entry{}, cacheDirs: o.CacheDirs}
	s, err := fuse.NewServer(r, dir, &fuse.MountOptions{
		AllowOther: o.Shared, Options: []string{"default_permissions"}, FsName: host.FSName, Name: "powerfs",
		// A kill cannot interrupt an asynchronous read. If the disk held one back, its page would stay locked, and a
		// thread that writes to that page would keep the killed process from exiting.
		SyncRead:    true,
		MaxWrite:    1 << 20,
		DirectMount: os.Geteuid() == 0, DisableXAttrs: true, DisableReadDirPlus: true, Logger: log.New(o.Log, "", 0),
	})
	if err != nil {
		return nil, fmt.Errorf("mount file system at %s: %w", dir, err)
	}
	go s.Serve()
	// Once it is mounted, WaitMount opens a file, which only matters to a server that uses its own mount. An ordinary
	// user cannot enter one that belongs to the user of a container.
	if err := s.WaitMount(); err != nil && (!o.Shared || !errors.Is(err, syscall.EACCES)) {
		return nil, errors.Join(fmt.Errorf("mount file system at %s: %w", dir, err), host.Detach(dir))
	}
	return &Mount{dir: dir, fs: fs, server: s, raw: r}, nil
}

// Freeze holds back every new operation, until PowerFail or Thaw. Killed processes can still exit.
func (m *Mount) Freeze() { m.raw.freeze() }

// PowerFail drops pending data as powerfs.FS.PowerFail does, and ends a Freeze.
func (m *Mount) PowerFail(loss cluster.PowerLoss) cluster.Dropped {
	defer m.raw.thaw()
	dropped := m.fs.PowerFail(loss)
	if m.raw.cacheDirs {
		await.Sleep(context.Background(), dirsExpired)
	}
	return dropped
}

// Thaw ends a Freeze without a power failure.
func (m *Mount) Thaw() { m.raw.thaw() }

// Usage returns the state of the file system.
func (m *Mount) Usage() cluster.PowerState {
	s := m.fs.Usage()
	s.Requests = m.raw.requests.Load()
	return s
}

// SetFault is powerfs.FS.SetFault.
func (m *Mount) SetFault(f cluster.DiskFault) error { return m.fs.SetFault(f, cluster.DiskLease) }

// ClearFault is powerfs.FS.ClearFault.
func (m *Mount) ClearFault(id string) { m.fs.ClearFault(id) }

// RenewFaults is powerfs.FS.RenewFaults.
func (m *Mount) RenewFaults() { m.fs.RenewFaults(cluster.DiskLease) }

// Faults is powerfs.FS.Faults.
func (m *Mount) Faults() []cluster.DiskFaultState { return m.fs.Faults() }

// Close unmounts the file system. Files that are still open fail with ENOTCONN when this process
// has exited.
func (m *Mount) Close() error {
	m.raw.thaw()
	return host.Detach(m.dir)
}

// gate lets operations pass, or holds them back.
type gate struct {
	mu     sync.Mutex
	closed chan struct{} // nil if the gate is open
}

func (g *gate) freeze() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed == nil {
		g.closed = make(chan struct{})
	}
}

func (g *gate) thaw() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed != nil {
		close(g.closed)
		g.closed = nil
	}
}

// pass waits while the gate is closed. A signal interrupts the wait: a fatal one lets the process
// exit, and after any other the kernel tries again.
func (g *gate) pass(cancel <-chan struct{}) fuse.Status {
	for {
		g.mu.Lock()
		c := g.closed
		g.mu.Unlock()
		if c == nil {
			return fuse.OK
		}
		select {
		case <-c:
		case <-cancel:
			return fuse.EINTR
		}
	}
}
