package simulation

import (
	"encoding/binary"
	"errors"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
)

// Types of files in WASI.
const (
	wasiCharacterDevice = 2
	wasiDirectory       = 3
	wasiRegularFile     = 4
	wasiSocket          = 6
)

// dataDir is where a machine's Disk is mounted.
const dataDir = "/data"

// change must be called before each change to a file. The program, or the machine, may end there.
func (c *call) change(disk *Disk, op, path string) {
	if disk != c.Disk {
		return
	}
	c.DiskSteps++
	step := DiskStep{N: c.DiskSteps, Op: op, Path: strings.TrimPrefix(path, dataDir+"/")}
	if trap, sprung := disk.fs.Trap(step.Path); sprung {
		if c.crash = CrashProgram; trap.PowerOff { // what survives here is synced when the machine is off
			disk.fs.PowerFail(cluster.PowerLoss{Seed: trap.Seed, KeepPercent: trap.KeepPercent})
			c.crash = CrashPower
		}
		c.leave(128 + int(syscall.SIGKILL))
	}
	if c.OnDisk == nil {
		return
	}
	if crash := c.OnDisk(step); crash != NoCrash {
		c.crash = crash
		c.leave(128 + int(syscall.SIGKILL))
	}
}

// target is what a path refers to: a name in a directory, or the directory itself if name is "".
type target struct {
	dir  node
	name string
	path string // from the root of the machine
}

// find looks up the path that begins at one argument, from the directory whose descriptor is
// another one.
func (c *call) find(fd, at int) (target, error) {
	f := c.file(c.u32(fd))
	if f == nil || f.kind != fileDir {
		return target{}, syscall.EBADF
	}
	rel := c.str(at, at+1)
	full := path.Join(f.path, rel)
	if err := c.copyShared(full); err != nil {
		return target{}, err
	}
	dir, name, err := f.node.find(rel)
	return target{dir, name, full}, err
}

func (t target) node() (node, error) {
	if t.name == "" {
		return t.dir, nil
	}
	return t.dir.lookup(t.name)
}

func (f *file) read(at int64, to []byte) (int, error) {
	if f.kind == fileOutput { // standard input is empty
		return 0, nil
	}
	if f.handle == nil {
		return 0, syscall.EISDIR
	}
	return f.node.disk.fs.Read(f.handle, to, at)
}

func (c *call) write(f *file, at int64, p []byte) (int, error) {
	const steps = 4
	if f.handle == nil {
		return 0, syscall.EBADF
	}
	c.change(f.node.disk, "write", f.path)
	c.work(steps)
	return f.node.disk.fs.Write(f.handle, p, at)
}

// openFile implements path_open: a descriptor in the argument 8.
func (c *call) openFile() error {
	const (
		create, directory, exclusive, truncate = 1, 2, 4, 8
		appendFlag, syncFlags                  = 1, 0x12
		rightWrite                             = 1 << 6
	)
	flags, how := c.u32(4), c.u32(7)
	if c.full() {
		return syscall.EMFILE
	}
	t, err := c.find(0, 2)
	if err != nil {
		return err
	}
	n, err := t.node()
	switch {
	case errors.Is(err, syscall.ENOENT) && flags&create != 0:
		c.change(t.dir.disk, "create", t.path)
		if n, err = t.dir.create(t.name, false); err != nil {
			return err
		}
	case err != nil:
		return err
	case flags&(create|exclusive) == create|exclusive:
		return syscall.EEXIST
	}
	a, err := n.attr()
	if err != nil {
		return err
	}
	f := &file{kind: fileDir, node: n, path: t.path, append: how&appendFlag != 0}
	switch {
	case isDir(a) && c.args[5]&rightWrite != 0:
		return syscall.EISDIR
	case !isDir(a) && flags&directory != 0:
		return syscall.ENOTDIR
	case !isDir(a):
		f.kind = fileData
		cut := flags&truncate != 0 && a.Size > 0
		if cut {
			c.change(n.disk, "truncate", t.path)
		}
		if f.handle, err = n.disk.fs.Open(n.ino, cut, how&syncFlags != 0); err != nil {
			return err
		}
	}
	c.put32(8, c.open(f))
	return nil
}

// A delay is an operation that a slow disk holds up.
type delay struct {
	until int64
	ended <-chan struct{} // closed when the disk is fast again; nil in a branch from a snapshot
}

// diskPoll is how often a program that waits for a slow disk checks whether the fault has ended.
const diskPoll = int64(10 * time.Millisecond)

// diskDelay draws how long an operation takes, and returns the token of the delay.
func (c *call) diskDelay(f *file, op uint32) uint32 {
	const opSync, opRead = 0, 1
	if f == nil || f.kind != fileData && f.kind != fileDir {
		return 0
	}
	kind := powerfs.OpSync
	switch {
	case op == opRead:
		kind = powerfs.OpRead
	case op != opSync && (f.handle == nil || !f.handle.Synchronous()):
		return 0
	}
	d, ended := f.node.disk.fs.Delay(kind, f.node.ino)
	if d <= 0 {
		return 0
	}
	c.lastDelay++
	if c.delays == nil {
		c.delays = map[uint32]delay{}
	}
	c.delays[c.lastDelay] = delay{c.time + int64(d), ended}
	return c.lastDelay
}

func (c *call) diskWait(token uint32) uint32 {
	d := c.delays[token]
	left := d.until - c.time
	select {
	case <-d.ended:
		left = 0
	default:
	}
	if left <= 0 {
		delete(c.delays, token)
		return 0
	}
	return uint32(min(left, diskPoll))
}

// closeFile releases what a descriptor refers to.
func (m *Machine) closeFile(f *file) {
	switch f.kind {
	case fileSocket:
		m.w.closeEnd(f.end)
	case fileListener:
		delete(m.listeners, f.port)
	case fileData:
		f.node.disk.fs.Release(f.handle)
	}
}

func (c *call) seek(f *file) error {
	const current, end = 1, 2
	at := int64(c.args[1])
	switch c.u32(2) {
	case current:
		at += f.pos
	case end:
		a, err := f.node.attr()
		if err != nil {
			return err
		}
		at += a.Size
	}
	if at < 0 {
		return syscall.EINVAL
	}
	f.pos = at
	c.put64(3, uint64(at))
	return nil
}

func (c *call) sync(f *file) error {
	const steps = 100
	c.change(f.node.disk, "sync", f.path)
	c.work(steps)
	if f.kind == fileDir {
		return f.node.disk.fs.Fsyncdir(f.node.ino)
	}
	return f.node.disk.fs.Fsync(f.handle)
}

func (c *call) truncate(f *file) error {
	size := int64(c.args[1])
	c.change(f.node.disk, "truncate", f.path)
	_, err := f.node.disk.fs.SetAttr(f.node.ino, powerfs.Change{Size: &size})
	return err
}

func (c *call) setTimes(t target) error {
	n, err := t.node()
	if err != nil {
		return err
	}
	mtime := time.Unix(0, int64(c.args[5]))
	_, err = n.disk.fs.SetAttr(n.ino, powerfs.Change{Mtime: &mtime})
	return err
}

// readDir implements fd_readdir: as many entries as fit, the last one cut off.
func (c *call) readDir(f *file) error {
	size, from := int(c.u32(2)), int(c.args[3])
	if from == 0 {
		if err := c.copySharedEntries(f.path); err != nil {
			return err
		}
		entries, err := f.node.disk.fs.ReadDir(f.node.ino)
		if err != nil {
			return err
		}
		f.entries = entries
	}
	var out []byte
	for i := from; i < len(f.entries) && len(out) < size; i++ {
		e := f.entries[i]
		out = binary.LittleEndian.AppendUint64(out, uint64(i+1))
		out = binary.LittleEndian.AppendUint64(out, e.Ino)
		out = binary.LittleEndian.AppendUint32(out, uint32(len(e.Name)))
		out = append(out, fileType(e.Mode), 0, 0, 0)
		out = append(out, e.Name...)
	}
	c.put32(4, uint32(copy(c.mem[c.u32(1):][:size], out)))
	return nil
}

func fileType(mode uint32) byte {
	if mode&syscall.S_IFMT == syscall.S_IFDIR {
		return wasiDirectory
	}
	return wasiRegularFile
}

func (c *call) stat(to uint32, n node) error {
	a, err := n.attr()
	if err != nil {
		return err
	}
	b, le := c.mem[to:][:64], binary.LittleEndian
	clear(b)
	le.PutUint64(b, n.disk.device)
	le.PutUint64(b[8:], a.Ino)
	b[16] = fileType(a.Mode)
	le.PutUint64(b[24:], uint64(a.Nlink))
	le.PutUint64(b[32:], uint64(a.Size))
	le.PutUint64(b[40:], uint64(a.Atime.UnixNano()))
	le.PutUint64(b[48:], uint64(a.Mtime.UnixNano()))
	le.PutUint64(b[56:], uint64(a.Ctime.UnixNano()))
	return nil
}

func (c *call) makeDir(t target) error {
	if t.name == "" {
		return syscall.EEXIST
	}
	c.change(t.dir.disk, "mkdir", t.path)
	_, err := t.dir.create(t.name, true)
	return err
}

func (c *call) removeDir(t target) error {
	c.change(t.dir.disk, "rmdir", t.path)
	return t.dir.disk.fs.Rmdir(t.dir.ino, t.name)
}

func (c *call) unlink(t target) error {
	c.change(t.dir.disk, "unlink", t.path)
	return t.dir.disk.fs.Unlink(t.dir.ino, t.name)
}

func (c *call) rename(from, to target) error {
	if from.dir.disk != to.dir.disk {
		return syscall.EXDEV
	}
	c.change(to.dir.disk, "rename", to.path)
	return from.dir.disk.fs.Rename(from.dir.ino, from.name, to.dir.ino, to.name, false)
}

func (c *call) link(from, to target) error {
	n, err := from.node()
	switch {
	case err != nil:
		return err
	case n.disk != to.dir.disk:
		return syscall.EXDEV
	}
	c.change(n.disk, "link", to.path)
	a, err := n.disk.fs.Link(n.ino, to.dir.ino, to.name)
	if err == nil {
		n.disk.fs.Forget(a.Ino, 1)
	}
	return err
}

// onFile makes a host function of one that works on the open file or directory in the first
// argument.
func onFile(f func(*call, *file) error) func(*call) errno {
	return func(c *call) errno {
		opened := c.file(c.u32(0))
		if opened == nil || opened.kind != fileData && opened.kind != fileDir {
			return errBadFile
		}
		return wasiError(f(c, opened))
	}
}

// onPath makes a host function of one that works on the path at the given arguments.
func onPath(fd, at int, f func(*call, target) error) func(*call) errno {
	return func(c *call) errno {
		t, err := c.find(fd, at)
		if err == nil {
			err = f(c, t)
		}
		return wasiError(err)
	}
}

// onPaths is for two paths.
func onPaths(fd1, at1, fd2, at2 int, f func(c *call, from, to target) error) func(*call) errno {
	return onPath(fd1, at1, func(c *call, from target) error {
		to, err := c.find(fd2, at2)
		if err != nil {
			return err
		}
		return f(c, from, to)
	})
}
