// Package host runs the file systems of package powerfs. Each has a process of its own, the command
// powerfs, which reads requests from its standard input and writes responses to its standard
// output, one JSON object a line.
//
//	harness ── stdin/stdout ──> powerfs ── /dev/fuse ──> mount <── daemon
//
// The process exits at the end of its input and unmounts the file system, so nothing outlives the
// harness. A harness that served the file system itself would deadlock as soon as it read a node's
// data.
package host

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// FSName is the name of these file systems in /proc/mounts.
const FSName = "unibus-powerfs"

// Methods of the protocol.
const (
	MethodState  = "state"  // -> cluster.PowerState
	MethodFreeze = "freeze" // holds back all operations, as a hanging disk does
	MethodFail   = "fail"   // cluster.PowerLoss -> cluster.Dropped; ends the freeze
	MethodThaw   = "thaw"   // ends the freeze without a power failure

	MethodSetFault   = "set-fault"   // cluster.DiskFault; lasts for cluster.DiskLease
	MethodClearFault = "clear-fault" // an ID
	MethodRenew      = "renew"       // extends the leases of all faults
	MethodFaults     = "faults"      // -> []cluster.DiskFaultState
)

// Request is a line to the server.
type Request struct {
	ID     uint64            `json:"id"`
	Method string            `json:"method"`
	Loss   cluster.PowerLoss `json:"loss,omitzero"`
	Fault  cluster.DiskFault `json:"fault,omitzero"`
}

// Response answers the request with the same ID. The first one, with ID 0, says that the file
// system is mounted.
type Response struct {
	ID     uint64          `json:"id"`
	Error  string          `json:"error,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
}

const (
	mountBound = 20 * time.Second // for a mount on a loaded machine
	callBound  = 30 * time.Second // for callers without a deadline
	exitBound  = 10 * time.Second
	killBound  = 2 * time.Minute // for a killed node to exit, which a busy container engine notices late
	maxLine    = 64 << 20        // a record of a power failure names every file and operation
	keepLines  = 16              // responses that wait for their reader
	keepErrors = 2000            // bytes of the server's error output that errors contain
)

// Options of a file system.
type Options struct {
	Binary string // of command powerfs
	Dir    string // the mount point, an empty directory
	UID    int    // owner of its root directory
	GID    int
	Shared bool // other users may use it: see Unshared

	FileSystem cluster.FileSystem
	CacheDirs  bool // see [cluster.Spec]
}

// Disk is a mounted file system.
type Disk struct {
	dir   string
	cmd   *exec.Cmd
	stdin io.Closer
	enc   *json.Encoder
	lines chan Response
	errs  *tailBuffer

	calling chan struct{} // holds one token while no call is under way
	last    uint64        // ID of the last request; belongs to the holder of the token
	closing sync.Once
	closed  error
}

// ErrGone means that the server has exited, and its data is lost.
var ErrGone = errors.New("the file system's server is gone")

var errNoBinary = errors.New("the file system for it is built from the source tree: run this in a clone of " +
	"the project, or install a release")

// NeedBinary adds to missing what a backend cannot do without the binary of command powerfs.
func NeedBinary(missing cluster.Capabilities, binary string) cluster.Capabilities {
	if binary == "" && missing[cluster.CapPowerFail] == "" {
		missing[cluster.CapPowerFail], missing[cluster.CapDiskFaults] = errNoBinary.Error(), errNoBinary.Error()
	}
	return missing
}

// Start mounts a new, empty file system. On error it leaves nothing behind.
func Start(ctx context.Context, o Options) (*Disk, error) {
	d, err := start(o)
	if err != nil {
		return nil, fmt.Errorf("start file system: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, mountBound)
	defer cancel()
	if _, err := d.receive(ctx, 0); err != nil {
		return nil, errors.Join(fmt.Errorf("start file system: %w", err), d.Close())
	}
	return d, nil
}

func start(o Options) (*Disk, error) {
	if o.Binary == "" {
		return nil, errNoBinary
	}
	args := []string{"--dir", o.Dir, "--uid", strconv.Itoa(o.UID), "--gid", strconv.Itoa(o.GID)}
	if o.FileSystem != "" {
		args = append(args, "--file-system", string(o.FileSystem))
	}
	if o.CacheDirs {
		args = append(args, "--cache-dirs")
	}
	if o.Shared {
		args = append(args, "--shared")
	}
	d := &Disk{dir: o.Dir, cmd: exec.Command(o.Binary, args...), lines: make(chan Response, keepLines),
		errs: &tailBuffer{}, calling: make(chan struct{}, 1)}
	d.calling <- struct{}{}
	d.cmd.Stderr, d.cmd.SysProcAttr = d.errs, attributes()
	in, err := d.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.cmd.Start(); err != nil {
		return nil, err
	}
	d.stdin, d.enc = in, json.NewEncoder(in)
	go d.read(out)
	return d, nil
}

func (d *Disk) read(r io.Reader) {
	defer close(d.lines)
	sc := bufio.NewScanner(r)
	sc.Buffer(nil, maxLine)
	for sc.Scan() {
		var resp Response
		if err := json.Unmarshal(sc.Bytes(), &resp); err != nil {
			resp = Response{Error: "unreadable answer: " + err.Error()}
		}
		d.lines <- resp
	}
}

// receive waits for the response to a request. It skips responses to earlier requests that have
// timed out.
func (d *Disk) receive(ctx context.Context, id uint64) (json.RawMessage, error) {
	for {
		select {
		case r, ok := <-d.lines:
			switch {
			case !ok:
				return nil, fmt.Errorf("%w: %s", ErrGone, d.errs)
			case r.ID != id:
				continue
			case r.Error != "":
				return nil, errors.New(r.Error)
			}
			return r.Result, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// call sends a request and waits for the response.
func (d *Disk) call(ctx context.Context, req Request, result any) error {
	ctx, cancel := context.WithTimeout(ctx, callBound)
	defer cancel()
	if err := d.ask(ctx, req, result); err != nil {
		return fmt.Errorf("ask the file system for %s: %w", req.Method, err)
	}
	return nil
}

func (d *Disk) ask(ctx context.Context, req Request, result any) error {
	select {
	case <-d.calling:
		defer func() { d.calling <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}
	d.last++
	req.ID = d.last
	if err := d.enc.Encode(req); err != nil {
		return fmt.Errorf("%w: %w", ErrGone, err)
	}
	raw, err := d.receive(ctx, req.ID)
	if err != nil || result == nil {
		return err
	}
	if err := json.Unmarshal(raw, result); err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	return nil
}

// Dir returns the mount point.
func (d *Disk) Dir() string { return d.dir }

// State returns the state of the file system.
func (d *Disk) State(ctx context.Context) (s cluster.PowerState, err error) {
	return s, d.call(ctx, Request{Method: MethodState}, &s)
}

// Cut is a power failure. Nothing reaches the file system any more from the start of the call. end
// must kill the daemon and wait for its exit. Then pending data is dropped. If end fails, nothing
// is dropped.
func (d *Disk) Cut(ctx context.Context, loss cluster.PowerLoss,
	end func(context.Context) error) (dropped cluster.Dropped, err error) {
	if err := d.call(ctx, Request{Method: MethodFreeze}, nil); err != nil {
		return dropped, err
	}
	if err := end(ctx); err != nil {
		return dropped, errors.Join(err, d.call(context.WithoutCancel(ctx), Request{Method: MethodThaw}, nil))
	}
	return dropped, d.call(context.WithoutCancel(ctx), Request{Method: MethodFail, Loss: loss}, &dropped)
}

// Close unmounts the file system and stops the server. It may be called again.
func (d *Disk) Close() error {
	d.closing.Do(func() { d.closed = d.end() })
	return d.closed
}

func (d *Disk) end() error {
	_ = d.stdin.Close() // the server exits at the end of its input
	late := time.AfterFunc(exitBound, func() { _ = d.cmd.Process.Kill() })
	defer late.Stop()
	for range d.lines { //nolint:revive // responses without a caller
	}
	waited := d.cmd.Wait()
	if err := Detach(d.dir); err != nil {
		return errors.Join(err, waited)
	}
	if waited != nil {
		return fmt.Errorf("end file system: %w: %s", waited, d.errs)
	}
	return nil
}

// tailBuffer keeps the end of what is written to it.
type tailBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write never fails.
func (t *tailBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf.Write(p)
	if over := t.buf.Len() - keepErrors; over > 0 {
		t.buf.Next(over)
	}
	return len(p), nil
}

func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(t.buf.String())
}

// dirPrefix is the prefix of directories from MakeDir.
const dirPrefix = "unibus-powerfs-"

// MakeDir makes an empty mount point below parent, or below the system's directory for temporary
// files if that is "".
func MakeDir(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, dirPrefix)
	if err != nil {
		return "", fmt.Errorf("create mount point: %w", err)
	}
	return dir, nil
}

// orphanAge is the age from which an unused mount point counts as abandoned.
const orphanAge = time.Hour

// Sweep removes mounts without a server, and unused mount points of MakeDir. It returns the number
// of mounts.
func Sweep(parent string) (int, error) {
	var errs []error
	n := 0
	for _, dir := range mounts() {
		if !deserted(dir) {
			continue
		}
		if err := Detach(dir); err != nil {
			errs = append(errs, err)
			continue
		}
		n++
		if strings.HasPrefix(filepath.Base(dir), dirPrefix) {
			_ = os.Remove(dir) // another sweep may have removed it
		}
	}
	if parent == "" {
		parent = os.TempDir()
	}
	old, err := filepath.Glob(filepath.Join(parent, dirPrefix+"*"))
	errs = append(errs, err)
	for _, dir := range old {
		if slices.Contains(mounts(), dir) { // it is in use, and its server may not answer
			continue
		}
		if info, err := os.Lstat(dir); err == nil && time.Since(info.ModTime()) > orphanAge {
			_ = os.Remove(dir) // fails if it is in use
		}
	}
	if err := errors.Join(errs...); err != nil {
		return n, fmt.Errorf("sweep file systems: %w", err)
	}
	return n, nil
}

// RemoveAll is [os.RemoveAll] for a folder in which killed programs may have left mounts.
//
// A test that serves a mount in its own process cannot exit after a kill while one of its threads waits for that
// mount. Anything that touches the mount then waits forever too. So RemoveAll aborts the mounts first.
func RemoveAll(dir string) error {
	resolved, err := filepath.EvalSymlinks(dir) // as the kernel lists it
	if err != nil {
		return os.RemoveAll(dir)
	}
	for _, mount := range mounts() {
		if !strings.HasPrefix(mount, resolved+string(filepath.Separator)) {
			continue
		}
		if err := abort(mount); err != nil {
			return err
		}
	}
	return os.RemoveAll(dir)
}
