package powerfs

import (
	"slices"
	"syscall"
)

// edit sets a directory entry, or removes it if to is nil.
type edit struct {
	dir  *inode
	name string
	to   *inode
}

// entryOp is one directory operation. Its edits survive together or not at all, which makes a
// rename atomic.
type entryOp struct {
	verb, path, target string // when the operation was made, for the record
	edits              []edit
	queues             []uint64 // see movesQueue
}

// do makes an operation visible and adds it to the journal.
func (fs *FS) do(op *entryOp) {
	op.assignQueues()
	for _, e := range op.edits {
		if old := e.dir.now[e.name]; old != nil {
			old.links--
			old.ctime = fs.time()
			delete(e.dir.now, e.name)
		}
		if e.to != nil {
			e.dir.now[e.name] = e.to
			e.to.links++
			e.to.parent, e.to.label = e.dir, e.name
		}
		e.dir.mtime = fs.time()
	}
	op.hold(1)
	fs.journal = append(fs.journal, op)
}

// hold keeps the inodes of an operation until it is durable or dropped.
func (op *entryOp) hold(by int) {
	for _, e := range op.edits {
		e.dir.held += by
		if e.to != nil {
			e.to.held += by
		}
	}
}

// settle ends operations that have left the journal.
func (fs *FS) settle(durable, dropped []*entryOp) {
	ops := slices.Concat(durable, dropped)
	for _, op := range durable {
		op.commit()
	}
	for _, op := range ops {
		op.hold(-1)
	}
	for _, op := range ops {
		for _, e := range op.edits {
			if e.to != nil {
				fs.collect(e.to)
			}
			fs.collect(e.dir)
		}
	}
}

func (op *entryOp) commit() {
	for _, e := range op.edits {
		if old := e.dir.disk[e.name]; old != nil {
			old.diskLinks--
			delete(e.dir.disk, e.name)
		}
		if e.to != nil {
			e.dir.disk[e.name] = e.to
			e.to.diskLinks++
		}
	}
}

// vacant returns the directory if the name is free.
func (fs *FS) vacant(dir uint64, name string) (*inode, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	d, err := fs.getDir(dir)
	switch {
	case err != nil:
		return nil, err
	case d.links == 0:
		return nil, syscall.ENOENT // removed, but still in use
	case d.now[name] != nil:
		return nil, syscall.EEXIST
	}
	return d, nil
}

// create adds an inode. Its entry is pending until the next sync.
func (fs *FS) create(verb string, dir uint64, name string, mode uint32, target string, o Owner) (Attr, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	d, err := fs.vacant(dir, name)
	if err != nil {
		return Attr{}, err
	}
	if mode&syscall.S_IFMT == syscall.S_IFDIR {
		if err := fs.entryRoom(d); err != nil {
			return Attr{}, err
		}
	}
	n := fs.newInode(mode, o)
	n.refs++
	n.target = target
	fs.do(&entryOp{verb: verb, path: d.path(name), edits: []edit{{d, name, n}}})
	return n.attr(), nil
}

// Create creates an empty file.
func (fs *FS) Create(dir uint64, name string, perm uint32, o Owner) (Attr, error) {
	return fs.create("create", dir, name, syscall.S_IFREG|perm&0o7777, "", o)
}

// Mkdir creates an empty directory.
func (fs *FS) Mkdir(dir uint64, name string, perm uint32, o Owner) (Attr, error) {
	return fs.create("mkdir", dir, name, syscall.S_IFDIR|perm&0o7777, "", o)
}

// Symlink creates a symbolic link.
func (fs *FS) Symlink(dir uint64, name, target string, o Owner) (Attr, error) {
	return fs.create("symlink", dir, name, syscall.S_IFLNK|0o777, target, o)
}

// Link gives a file another name.
func (fs *FS) Link(ino uint64, dir uint64, name string) (Attr, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.get(ino)
	if err != nil {
		return Attr{}, err
	}
	if n.dir() {
		return Attr{}, syscall.EPERM
	}
	d, err := fs.vacant(dir, name)
	if err != nil {
		return Attr{}, err
	}
	if n.links == 0 {
		return Attr{}, syscall.ENOENT
	}
	fs.do(&entryOp{verb: "link", path: d.path(name), edits: []edit{{d, name, n}}})
	n.refs++
	n.ctime = fs.time()
	return n.attr(), nil
}

// Unlink removes a name of a file.
func (fs *FS) Unlink(dir uint64, name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	d, n, err := fs.entry(dir, name)
	switch {
	case err != nil:
		return err
	case n.dir():
		return syscall.EISDIR
	}
	fs.do(&entryOp{verb: "unlink", path: d.path(name), edits: []edit{{d, name, nil}}})
	return nil
}

// Rmdir removes an empty directory.
func (fs *FS) Rmdir(dir uint64, name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	d, n, err := fs.entry(dir, name)
	switch {
	case err != nil:
		return err
	case !n.dir():
		return syscall.ENOTDIR
	case len(n.now) > 0:
		return syscall.ENOTEMPTY
	}
	fs.do(&entryOp{verb: "rmdir", path: d.path(name), edits: []edit{{d, name, nil}}})
	return nil
}

func (fs *FS) entry(dir uint64, name string) (d, n *inode, err error) {
	if err := checkName(name); err != nil {
		return nil, nil, err
	}
	if d, err = fs.getDir(dir); err != nil {
		return nil, nil, err
	}
	if n = d.now[name]; n == nil {
		return nil, nil, syscall.ENOENT
	}
	return d, n, nil
}

// Rename moves an entry and replaces an existing one, unless keep is set. It is atomic, even in a
// power failure, and durable after the next sync.
func (fs *FS) Rename(fromDir uint64, from string, toDir uint64, to string, keep bool) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	src, n, err := fs.entry(fromDir, from)
	if err != nil {
		return err
	}
	if err := checkName(to); err != nil {
		return err
	}
	dst, err := fs.getDir(toDir)
	if err != nil {
		return err
	}
	old := dst.now[to]
	if old == n {
		return nil // POSIX: two names of the same file both stay
	}
	if err := mayMove(n, dst, old, keep); err != nil {
		return err
	}
	fs.do(&entryOp{verb: "rename", path: src.path(from), target: dst.path(to),
		edits: []edit{{src, from, nil}, {dst, to, n}}})
	return nil
}

func mayMove(n, dst, old *inode, keep bool) error {
	if dst.links == 0 {
		return syscall.ENOENT
	}
	for d := dst; d != nil && n.dir(); d = d.parent {
		if d == n {
			return syscall.EINVAL // a directory cannot move into itself
		}
	}
	switch {
	case old == nil:
		return nil
	case keep:
		return syscall.EEXIST
	case n.dir() && !old.dir():
		return syscall.ENOTDIR
	case !n.dir() && old.dir():
		return syscall.EISDIR
	case len(old.now) > 0:
		return syscall.ENOTEMPTY
	}
	return nil
}

// path returns the visible path of a name in this directory.
func (n *inode) path(name string) string {
	p := name
	for d := n; d.parent != nil; d = d.parent {
		p = d.label + "/" + p
	}
	return p
}
