package simulation

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"syscall"
	"time"

	"github.com/tetratelabs/wazero/sys"

	"github.com/unibus/unibus/sut/cluster/powerfs"
)

const forever = math.MaxInt64

// maxBusy is how long a program may compute without a pause. Nothing can interrupt it, so it is
// ended at its next host call.
const maxBusy = 30 * time.Second

// shortestWait is how long an idle program sleeps at least. Go on Linux passes whole milliseconds to
// epoll_wait.
const shortestWait = int64(time.Millisecond)

type fileKind uint8

const (
	fileOutput fileKind = iota // standard output
	fileDir
	fileData
	fileSocket
	fileListener
)

// A file is what a file descriptor refers to.
type file struct {
	kind    fileKind
	node    node            // of fileData and fileDir
	handle  *powerfs.Handle // of fileData
	path    string          // from the root of the machine
	pos     int64
	append  bool
	entries []powerfs.Entry // of a directory that is being read
	end     int             // endpoint of a socket
	port    uint16          // of a listener
}

// A listener has accepted connections that the program has not taken yet.
type listener struct{ backlog []int }

// A call is one call of a host function.
type call struct {
	*Machine
	mem  []byte // of the program
	args []uint64
}

func (c *call) u32(i int) uint32           { return uint32(c.args[i]) }
func (c *call) bytes(ptr, size int) []byte { return c.mem[c.u32(ptr):][:c.u32(size)] }
func (c *call) str(ptr, size int) string   { return string(c.bytes(ptr, size)) }
func (c *call) put32(ptr int, v uint32)    { binary.LittleEndian.PutUint32(c.mem[c.u32(ptr):], v) }
func (c *call) put64(ptr int, v uint64)    { binary.LittleEndian.PutUint64(c.mem[c.u32(ptr):], v) }

// work lets the machine's time pass while it computes.
func (m *Machine) work(steps int64) {
	m.CPUTime += time.Duration(steps) * m.w.Step
	if l := &m.limits.cpu; l.on && m.limited(l) {
		m.time += m.throttle(steps)
		return
	}
	m.time += steps * int64(m.w.Step)
}

func (m *Machine) file(fd uint32) *file {
	if int(fd) < len(m.files) {
		return m.files[fd]
	}
	return nil
}

// open returns the lowest free descriptor. The first four are standard streams and the root
// directory.
func (m *Machine) open(f *file) uint32 {
	const first = 4
	for fd := first; fd < len(m.files); fd++ {
		if m.files[fd] == nil {
			m.files[fd] = f
			return uint32(fd)
		}
	}
	m.files = append(m.files, f)
	return uint32(len(m.files) - 1)
}

// io calls f with each buffer of an iovec until f leaves a part of one.
func (c *call) io(iovs, count, done int, f func([]byte) (int, errno)) errno {
	total := 0
	for i := range c.u32(count) {
		v := c.mem[c.u32(iovs)+8*i:]
		b := c.mem[binary.LittleEndian.Uint32(v):][:binary.LittleEndian.Uint32(v[4:])]
		n, e := f(b)
		if e != 0 && total == 0 {
			return e
		}
		if total += n; n < len(b) {
			break
		}
	}
	c.put32(done, uint32(total))
	return 0
}

// leave ends the program from inside a host call.
func (c *call) leave(code int) {
	c.exit = code
	panic(sys.NewExitError(uint32(code)))
}

func (m *Machine) random(b []byte) {
	for i := range b {
		b[i] = byte(m.rand.Uint32())
	}
}

// wall is what the machine's wall clock shows, in nanoseconds of Unix time.
func (m *Machine) wall() int64 { return Epoch.UnixNano() + m.time + m.Clock.ahead(m.time) }

// print passes on complete lines of the program's output.
func (m *Machine) print(p []byte) {
	if m.piped {
		const steps, bytesPerStep = 20, 10 // so that maxBusy ends a program that does nothing but print
		m.work(steps + int64(len(p))/bytesPerStep)
		m.w.send(m.pipe, segmentData, bytes.Clone(p))
	}
	m.line = append(m.line, p...)
	for {
		i := bytes.IndexByte(m.line, '\n')
		if i < 0 {
			return
		}
		line := string(m.line[:i])
		m.line = m.line[i+1:]
		m.printed += int64(i + 1)
		if m.w.Log != nil {
			// A log that cannot be written must not change the run.
			_, _ = fmt.Fprintf(m.w.Log, "%12.6f %s %s\n", time.Duration(m.time).Seconds(), m.Name, line)
		}
		if m.LogFile != "" {
			m.Root.appendLine(m.LogFile, line)
		}
		if m.OnLine != nil {
			m.OnLine(line)
		}
	}
}

// poll answers poll_oneoff. If nothing is ready it asks the program to pause, and notes for how
// long.
func (c *call) poll() errno {
	const (
		pause      = math.MaxUint32
		clock      = 0
		size, into = 48, 32 // of a subscription and an event
	)
	le := binary.LittleEndian
	ready, wait := uint32(0), int64(forever)
	for i := range c.u32(2) {
		sub := c.mem[c.u32(0)+size*i:][:size]
		kind := sub[8]
		if kind == clock {
			wait = int64(le.Uint64(sub[24:]))
			continue
		}
		if c.ready(c.file(le.Uint32(sub[16:])), kind) {
			ev := c.mem[c.u32(1)+into*ready:][:into]
			clear(ev)
			copy(ev, sub[:8])
			ev[10] = kind
			ready++
		}
	}
	c.work(1)
	if ready == 0 && wait > 0 {
		if c.until = forever; wait < forever {
			c.until = c.time + max(wait, shortestWait)
		}
		ready = pause
	} else if ready == 0 && len(c.w.queue) > 0 && c.w.queue[0].at < c.time {
		// The program could go on, but others have an earlier event.
		c.until, ready = c.time, pause
	}
	c.put32(3, ready)
	return 0
}

// ready reports whether a descriptor can be read or written without waiting.
func (c *call) ready(f *file, kind byte) bool {
	const read = 1
	switch {
	case f == nil:
		return true
	case f.kind == fileListener:
		return len(c.listeners[f.port].backlog) > 0
	case f.kind == fileSocket && kind == read:
		return c.w.readable(f.end)
	case f.kind == fileSocket:
		return c.w.writable(f.end)
	}
	return true
}

// A hostFunc is a function that programs import.
type hostFunc struct {
	name   string
	params string // a letter for each: i for i32, l for i64
	f      func(c *call) errno
}

// wasi is what Go's standard library imports for GOOS=wasip1.
var wasi = []hostFunc{
	{"args_sizes_get", "ii", func(c *call) errno { return c.sizes(c.Args) }},
	{"args_get", "ii", func(c *call) errno { return c.strings(c.Args) }},
	{"environ_sizes_get", "ii", func(c *call) errno { return c.sizes(c.environ()) }},
	{"environ_get", "ii", func(c *call) errno { return c.strings(c.environ()) }},
	{"clock_time_get", "ili", func(c *call) errno {
		const realtime, boot = 0, 1e9
		c.work(1)
		if c.u32(0) == realtime {
			c.put64(2, uint64(c.wall()))
		} else {
			c.put64(2, uint64(c.time+boot))
		}
		return 0
	}},
	{"random_get", "ii", func(c *call) errno { c.random(c.bytes(0, 1)); return 0 }},
	{"sched_yield", "", func(c *call) errno { c.work(1); return 0 }},
	{"proc_exit", "i", func(c *call) errno { c.leave(int(c.u32(0))); return 0 }},
	{"poll_oneoff", "iiii", (*call).poll},

	{"fd_close", "i", func(c *call) errno {
		f := c.file(c.u32(0))
		if f == nil {
			return errBadFile
		}
		c.closeFile(f)
		c.files[c.u32(0)] = nil
		return 0
	}},
	{"fd_read", "iiii", func(c *call) errno {
		f := c.file(c.u32(0))
		if f == nil {
			return errBadFile
		}
		return c.io(1, 2, 3, func(b []byte) (int, errno) {
			if f.kind == fileSocket {
				return c.w.read(f.end, b)
			}
			n, err := f.read(f.pos, b)
			f.pos += int64(n)
			return n, wasiError(err)
		})
	}},
	{"fd_write", "iiii", func(c *call) errno {
		f := c.file(c.u32(0))
		if f == nil {
			return errBadFile
		}
		return c.io(1, 2, 3, func(b []byte) (int, errno) {
			switch f.kind {
			case fileOutput:
				c.print(b)
				return len(b), 0
			case fileSocket:
				return c.w.write(f.end, b)
			}
			if f.append {
				a, err := f.node.attr()
				if err != nil {
					return 0, wasiError(err)
				}
				f.pos = a.Size
			}
			n, err := c.write(f, f.pos, b)
			f.pos += int64(n)
			return n, wasiError(err)
		})
	}},
	{"fd_pread", "iiili", func(c *call) errno {
		f, at := c.file(c.u32(0)), int64(c.args[3])
		if f == nil {
			return errBadFile
		}
		return c.io(1, 2, 4, func(b []byte) (int, errno) {
			n, err := f.read(at, b)
			at += int64(n)
			return n, wasiError(err)
		})
	}},
	{"fd_pwrite", "iiili", func(c *call) errno {
		f, at := c.file(c.u32(0)), int64(c.args[3])
		if f == nil {
			return errBadFile
		}
		return c.io(1, 2, 4, func(b []byte) (int, errno) {
			n, err := c.write(f, at, b)
			at += int64(n)
			return n, wasiError(err)
		})
	}},
	{"fd_seek", "ilii", onFile((*call).seek)},
	{"fd_sync", "i", onFile((*call).sync)},
	{"fd_filestat_set_size", "il", onFile((*call).truncate)},
	{"fd_readdir", "iiili", onFile((*call).readDir)},
	{"fd_filestat_get", "ii", func(c *call) errno {
		f := c.file(c.u32(0))
		switch {
		case f == nil:
			return errBadFile
		case f.kind == fileDir || f.kind == fileData:
			return wasiError(c.stat(c.u32(1), f.node))
		}
		clear(c.mem[c.u32(1):][:64]) // no type, like a pipe: nats-server colours its log on a character device
		return 0
	}},
	{"fd_fdstat_get", "ii", func(c *call) errno {
		f := c.file(c.u32(0))
		if f == nil {
			return errBadFile
		}
		b := c.mem[c.u32(1):][:24]
		clear(b)
		b[0] = [...]byte{
			fileOutput: wasiCharacterDevice, fileDir: wasiDirectory, fileData: wasiRegularFile,
			fileSocket: wasiSocket, fileListener: wasiSocket,
		}[f.kind]
		return 0
	}},
	{"fd_fdstat_set_flags", "ii", func(c *call) errno { // an error means that the descriptor cannot be polled
		if f := c.file(c.u32(0)); f == nil || f.kind < fileSocket {
			return errInvalid
		}
		return 0
	}},
	{"fd_fdstat_set_rights", "ill", nil},
	{"fd_prestat_get", "ii", func(c *call) errno { // descriptor 3 is the root directory
		if c.u32(0) != 3 {
			return errBadFile
		}
		c.put32(1, 0)
		binary.LittleEndian.PutUint32(c.mem[c.u32(1)+4:], 1)
		return 0
	}},
	{"fd_prestat_dir_name", "iii", func(c *call) errno { c.mem[c.u32(1)] = '/'; return 0 }},

	{"path_open", "iiiiillii", func(c *call) errno { return wasiError(c.openFile()) }},
	{"path_filestat_get", "iiiii", onPath(0, 2, func(c *call, t target) error {
		n, err := t.node()
		if err != nil {
			return err
		}
		return c.stat(c.u32(4), n)
	})},
	{"path_filestat_set_times", "iiiilli", onPath(0, 2, (*call).setTimes)},
	{"path_create_directory", "iii", onPath(0, 1, (*call).makeDir)},
	{"path_remove_directory", "iii", onPath(0, 1, (*call).removeDir)},
	{"path_unlink_file", "iii", onPath(0, 1, (*call).unlink)},
	{"path_rename", "iiiiii", onPaths(0, 1, 3, 4, (*call).rename)},
	{"path_link", "iiiiiii", onPaths(0, 2, 4, 5, (*call).link)},
	{"path_readlink", "iiiiii", onPath(0, 1, func(*call, target) error { return syscall.EINVAL })}, // there are no links
	{"path_symlink", "iiiii", nil},

	{"sock_accept", "iii", func(c *call) errno {
		f := c.file(c.u32(0))
		if f == nil || f.kind != fileListener {
			return errBadFile
		}
		l := c.listeners[f.port]
		switch {
		case len(l.backlog) == 0:
			return errAgain
		case c.full():
			return errTooManyFiles
		}
		c.put32(2, c.open(&file{kind: fileSocket, end: l.backlog[0]}))
		l.backlog = l.backlog[1:]
		return 0
	}},
	{"sock_shutdown", "ii", func(c *call) errno {
		const write = 2
		f := c.file(c.u32(0))
		if f != nil && f.kind == fileSocket && c.u32(1)&write != 0 && c.w.ends[f.end].state == established {
			c.w.send(f.end, segmentFin, nil)
		}
		return 0
	}},
}

// environ is the program's environment. Go takes its working directory from there.
func (m *Machine) environ() []string {
	if m.Dir == "" {
		return m.Env
	}
	return append([]string{"PWD=" + m.Dir}, m.Env...)
}

func (c *call) sizes(list []string) errno {
	size := 0
	for _, s := range list {
		size += len(s) + 1
	}
	c.put32(0, uint32(len(list)))
	c.put32(1, uint32(size))
	return 0
}

func (c *call) strings(list []string) errno {
	at := c.u32(1)
	for i, s := range list {
		binary.LittleEndian.PutUint32(c.mem[c.u32(0)+4*uint32(i):], at)
		copy(c.mem[at:], s+"\x00")
		at += uint32(len(s) + 1)
	}
	return 0
}
