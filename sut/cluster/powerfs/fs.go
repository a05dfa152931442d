// Package powerfs is a model of a file system whose power can fail. It separates synced from
// unsynced data, and a power failure drops a part of the latter that a real disk could also lose.
//
//	write, truncate ──> pages of a file ─── fsync(file), O_SYNC ──┐
//	                                                             ├──> durable ── PowerFail ──> durable data
//	create, rename, ──> journal of entries ──── any fsync ────────┘      + a part of the pending data, by seed
//	unlink, mkdir
//
// Reads see everything. As on ext4 and XFS, directory entries are in one metadata log, which every
// fsync flushes. With cluster.POSIX, only an fsync of their own directory does.
//
// Package fusemount serves the file system to the kernel.
package powerfs

import (
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// PageSize is the unit in which unsynced data survives. A write across several pages can be torn
// between them.
const PageSize = 4096

// Limits of the file system.
const (
	maxName = 255
	maxFile = 1 << 36 // bytes; a slice holds the pages of a file
)

// RootIno is the inode number of the root directory, as FUSE requires it.
const RootIno = 1

// FS is a file system in memory. Its methods are safe for concurrent use and return errors of type
// syscall.Errno.
//
// Every [Attr] from Lookup, Create, Mkdir, Symlink and Link, and every Open, is a reference to the
// inode. An unlinked inode stays until Forget has released them all.
type FS struct {
	mu      sync.Mutex
	nodes   map[uint64]*inode
	last    uint64
	root    *inode
	journal []*entryOp // pending, oldest first
	kind    cluster.FileSystem
	cuts    int
	synced  uint64 // successful syncs, of files and directories
	written uint64 // bytes
	faults  []*fault
	clock   func() time.Time // nil for the system's clock
}

// inode is a file, a directory or a symbolic link.
type inode struct {
	ino                 uint64
	mode, uid, gid      uint32 // durable at once
	atime, mtime, ctime time.Time
	target              string // for a symbolic link

	data // for a file

	parent *inode            // the last parent; nil for the root
	label  string            // its name there
	now    map[string]*inode // for a directory: the visible entries
	disk   map[string]*inode // for a directory: the durable entries

	links, diskLinks int // visible and durable entries of this inode
	held             int // references by journalled operations
	refs             uint64
	lost             bool // dropped by a power failure: users get ESTALE
}

// Attr holds an inode's attributes.
type Attr struct {
	Ino                 uint64
	Mode                uint32 // including the type
	UID, GID            uint32
	Nlink               uint32
	Size                int64
	Atime, Mtime, Ctime time.Time
}

// Owner is the user of a process.
type Owner struct{ UID, GID uint32 }

// New makes an empty file system. owner owns its root directory.
func New(owner Owner, perm uint32) *FS { return NewSimulated(owner, perm, nil) }

// NewSimulated is New with another clock, which also ends the leases of faults.
func NewSimulated(owner Owner, perm uint32, now func() time.Time) *FS {
	fs := &FS{nodes: map[uint64]*inode{}, clock: now}
	fs.root = fs.newInode(syscall.S_IFDIR|perm&0o7777, owner)
	fs.root.links, fs.root.diskLinks = 1, 1
	return fs
}

func (fs *FS) newInode(mode uint32, o Owner) *inode {
	fs.last++
	t := fs.time()
	n := &inode{ino: fs.last, mode: mode, uid: o.UID, gid: o.GID, atime: t, mtime: t, ctime: t}
	if n.dir() {
		n.now, n.disk = map[string]*inode{}, map[string]*inode{}
	}
	fs.nodes[n.ino] = n
	return n
}

func (n *inode) kind() uint32 { return n.mode & syscall.S_IFMT }
func (n *inode) dir() bool    { return n.kind() == syscall.S_IFDIR }
func (n *inode) file() bool   { return n.kind() == syscall.S_IFREG }

func (n *inode) attr() Attr {
	a := Attr{Ino: n.ino, Mode: n.mode, UID: n.uid, GID: n.gid, Nlink: uint32(n.links), Size: n.size, Atime: n.atime,
		Mtime: n.mtime, Ctime: n.ctime}
	switch {
	case n.dir() && n.links > 0:
		a.Nlink, a.Size = 2, PageSize
		for _, c := range n.now {
			if c.dir() {
				a.Nlink++
			}
		}
	case n.kind() == syscall.S_IFLNK:
		a.Size = int64(len(n.target))
	}
	return a
}

// get finds an inode, unless a power failure has dropped it.
func (fs *FS) get(ino uint64) (*inode, error) {
	n := fs.nodes[ino]
	if n == nil || n.lost {
		return nil, syscall.ESTALE
	}
	return n, nil
}

func (fs *FS) getDir(ino uint64) (*inode, error) {
	n, err := fs.get(ino)
	if err == nil && !n.dir() {
		return nil, syscall.ENOTDIR
	}
	return n, err
}

func (fs *FS) getFile(ino uint64) (*inode, error) {
	n, err := fs.get(ino)
	switch {
	case err != nil:
		return nil, err
	case n.dir():
		return nil, syscall.EISDIR
	case !n.file():
		return nil, syscall.EINVAL
	}
	return n, nil
}

func checkName(name string) error {
	switch {
	case name == "" || name == "." || name == "..":
		return syscall.EINVAL
	case len(name) > maxName:
		return syscall.ENAMETOOLONG
	}
	return nil
}

// Lookup finds a name in a directory.
func (fs *FS) Lookup(dir uint64, name string) (Attr, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	d, err := fs.getDir(dir)
	if err != nil {
		return Attr{}, err
	}
	n := d.now[name]
	if n == nil {
		return Attr{}, syscall.ENOENT
	}
	n.refs++
	return n.attr(), nil
}

// Forget releases references.
func (fs *FS) Forget(ino uint64, refs uint64) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if n := fs.nodes[ino]; n != nil {
		n.refs -= min(refs, n.refs)
		fs.collect(n)
	}
}

// collect frees an inode without names or references.
func (fs *FS) collect(n *inode) {
	if n == fs.root || n.refs > 0 || n.links > 0 || n.diskLinks > 0 || n.held > 0 || fs.nodes[n.ino] != n {
		return
	}
	delete(fs.nodes, n.ino)
	for _, c := range n.disk {
		c.diskLinks--
		fs.collect(c)
	}
}

// Stat returns an inode's attributes.
func (fs *FS) Stat(ino uint64) (Attr, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.get(ino)
	if err != nil {
		return Attr{}, err
	}
	return n.attr(), nil
}

// Change holds new attributes; nil fields stay as they are.
type Change struct {
	Mode, UID, GID *uint32
	Size           *int64
	Atime, Mtime   *time.Time
}

// SetAttr changes attributes. A new size is pending until an fsync; owner and permissions are
// durable at once.
func (fs *FS) SetAttr(ino uint64, c Change) (Attr, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.get(ino)
	if err != nil {
		return Attr{}, err
	}
	if c.Size != nil {
		if err := n.resize(*c.Size, fs.time()); err != nil {
			return Attr{}, err
		}
	}
	set(&n.uid, c.UID)
	set(&n.gid, c.GID)
	if c.Mode != nil {
		n.mode = n.kind() | *c.Mode&0o7777
	}
	set(&n.atime, c.Atime)
	set(&n.mtime, c.Mtime)
	n.ctime = fs.time()
	return n.attr(), nil
}

func set[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

func (n *inode) resize(size int64, t time.Time) error {
	switch {
	case n.dir():
		return syscall.EISDIR
	case !n.file() || size < 0:
		return syscall.EINVAL
	case size > maxFile:
		return syscall.EFBIG
	}
	n.truncate(size)
	n.mtime = t
	return nil
}

// Handle is an open file. It fails after a power failure.
type Handle struct {
	ino  uint64
	cut  int
	sync bool
}

// Open opens a file. If synchronous is set, every write is synced before it returns, as with
// O_SYNC.
func (fs *FS) Open(ino uint64, truncate, synchronous bool) (*Handle, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.getFile(ino)
	if err != nil {
		return nil, err
	}
	if truncate {
		if err := n.resize(0, fs.time()); err != nil {
			return nil, err
		}
	}
	n.refs++
	return &Handle{ino: ino, cut: fs.cuts, sync: synchronous}, nil
}

// Synchronous reports whether every write through the handle is synced.
func (h *Handle) Synchronous() bool { return h.sync }

// Release closes a handle.
func (fs *FS) Release(h *Handle) { fs.Forget(h.ino, 1) }

// opened finds the file of a handle. It returns EIO if the power has failed since the file was
// opened.
func (fs *FS) opened(h *Handle) (*inode, error) {
	if h.cut != fs.cuts {
		return nil, syscall.EIO
	}
	return fs.getFile(h.ino)
}

// Read returns the latest data, synced or not.
func (fs *FS) Read(h *Handle, p []byte, off int64) (int, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.opened(h)
	if err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, syscall.EINVAL
	}
	if f := fs.hits(cluster.DiskReadError, n); f != nil {
		f.bytes += uint64(len(p))
		return 0, syscall.EIO
	}
	return n.read(p, off), nil
}

// Write writes data, which is pending until a sync. On a full disk it writes what fits.
func (fs *FS) Write(h *Handle, p []byte, off int64) (int, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.opened(h)
	switch {
	case err != nil:
		return 0, err
	case off < 0:
		return 0, syscall.EINVAL
	case off > maxFile-int64(len(p)):
		return 0, syscall.EFBIG
	}
	if f := fs.hits(cluster.DiskWriteError, n); f != nil {
		f.bytes += uint64(len(p))
		return 0, syscall.EIO
	}
	fits, err := fs.space(n, off, int64(len(p)))
	if err != nil {
		return 0, err
	}
	p = p[:fits]
	n.write(p, off)
	fs.written += uint64(len(p))
	n.mtime = fs.time()
	if h.sync {
		if err := fs.syncFile(n); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Fsync makes a file's data and size durable, and by default all earlier directory operations.
func (fs *FS) Fsync(h *Handle) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.opened(h)
	if err != nil {
		return err
	}
	return fs.syncFile(n)
}

func (fs *FS) syncFile(n *inode) error {
	works, err := fs.sync(n)
	if works {
		n.persist()
	} else if err != nil {
		n.forget()
	}
	return err
}

// Fsyncdir makes the earlier operations in a directory durable, and by default those in all others.
func (fs *FS) Fsyncdir(ino uint64) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	d, err := fs.getDir(ino)
	if err != nil {
		return err
	}
	_, err = fs.sync(d)
	return err
}

// sync flushes the journal, unless a fault makes the sync fail or do nothing.
func (fs *FS) sync(n *inode) (works bool, err error) {
	if f := fs.hits(cluster.DiskSyncError, n); f != nil {
		f.bytes += uint64(n.pending().bytes)
		return false, syscall.EIO
	}
	if f := fs.hits(cluster.DiskLyingSync, n); f != nil {
		f.bytes += uint64(n.pending().bytes)
		return false, nil
	}
	fs.synced++
	flushed, rest := fs.splitFlushedBy(n)
	fs.journal = rest
	fs.settle(flushed, nil)
	return true, nil
}

// Allocate makes a file at least size bytes long.
func (fs *FS) Allocate(h *Handle, size int64) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.opened(h)
	if err != nil {
		return err
	}
	if size <= n.size {
		return nil
	}
	if pages, full := fs.free(); full && pagesFor(size)-len(n.pages) > pages {
		return syscall.ENOSPC
	}
	return n.resize(size, fs.time())
}

// Readlink returns the target of a symbolic link.
func (fs *FS) Readlink(ino uint64) (string, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.get(ino)
	switch {
	case err != nil:
		return "", err
	case n.kind() != syscall.S_IFLNK:
		return "", syscall.EINVAL
	}
	return n.target, nil
}

// Entry is a name in a directory.
type Entry struct {
	Name string
	Ino  uint64
	Mode uint32 // the type only
}

// ReadDir lists a directory by name, without "." and "..".
func (fs *FS) ReadDir(ino uint64) ([]Entry, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	d, err := fs.getDir(ino)
	if err != nil {
		return nil, err
	}
	out := make([]Entry, 0, len(d.now))
	for _, name := range slices.Sorted(maps.Keys(d.now)) {
		out = append(out, Entry{Name: name, Ino: d.now[name].ino, Mode: d.now[name].kind()})
	}
	return out, nil
}

// Usage returns the size of the file system, and how much of it is pending.
func (fs *FS) Usage() cluster.PowerState {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	s := cluster.PowerState{Cuts: fs.cuts, PendingEntries: len(fs.journal), Syncs: fs.synced, Written: fs.written}
	for _, n := range fs.nodes {
		if !n.file() || n.links == 0 {
			continue
		}
		s.Files++
		s.Bytes += n.size
		p := n.pending()
		s.PendingPages += p.pages
		s.PendingBytes += p.bytes
	}
	return s
}
