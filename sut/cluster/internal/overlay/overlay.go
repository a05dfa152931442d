// Package overlay adapts Go's standard library to the simulator. It patches files of the installed
// GOROOT for "go build -overlay". Each patch has an anchor: text that must occur exactly once. A Go
// release that moves an anchor fails the build with the anchor's name, not the run.
//
// The patches change how a wasip1 program
//
//   - waits: it returns to the host instead of blocking in a host call, so that its memory is its whole state;
//   - schedules goroutines: each choice comes from the machine's seed;
//   - gets memory: it asks the host;
//   - receives signals: os/signal works;
//   - uses the network: TCP connections and queries for names go to the host;
//   - waits for a slow disk: one goroutine waits, not the whole program;
//   - opens files: the program can hold that back, as with a lease on Linux;
//   - words its errors: as on Linux;
//   - takes locks: the host can hold a goroutine up there;
//   - spends processor time: see speedups.
package overlay

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed add
var added embed.FS

// ErrAnchor means that a Go release has changed a place that the overlay patches.
var ErrAnchor = errors.New("this Go release has moved an anchor of the simulation overlay")

// patch replaces anchor, which must occur exactly once in file, by text.
type patch struct{ name, file, anchor, text string }

var patches = []patch{
	{"pause instead of blocking", "runtime/netpoll_wasip1.go", "\tvar toRun gList\n", `	if int32(nevents) < 0 {
		unlock(&mtx)
		simPublish()
		simIdle() // returns when the host starts the module again
		return simWoken()
	}

	var toRun gList
`},
	{"wait without a socket", "runtime/netpoll_wasip1.go", "\t\tpollsubs = subs[1:]\n",
		"\t\tsubs[0].u.subscriptionClock().timeout = 1<<63 - 1 // for ever\n"},
	{"resume after a pause", "runtime/rt0_wasip1_wasm.s", "TEXT _rt0_wasm_wasip1(SB),NOSPLIT,$0\n",
		`TEXT _rt0_wasm_wasip1(SB),NOSPLIT,$0
	// A module that has paused, or was loaded from a snapshot, continues where simIdle stopped.
	I32Const $runtime·simSaved(SB)
	I64Load $0
	I64Eqz
	Not
	If
		I32Const $runtime·simSaved(SB)
		I64Load $0
		I32WrapI64
		Set SP
		I32Const $runtime·simSaved(SB)
		I64Load $8
		Set g
		Call wasm_pc_f_loop(SB)
		Return
	End

`},
	// Without these two, the receiver of signals spins through the scheduler, and virtual time stands
	// still.
	{"wait for signals", "runtime/lock_wasip1.go",
		"\t\tif sched_yield() != 0 {\n\t\t\tthrow(\"sched_yield failed\")\n\t\t}\n\t\tGosched()\n",
		"\t\tsimNoteWait(n, ns)\n"},
	{"number of signals", "runtime/os_wasm.go", "const _NSIG = 0", "const _NSIG = 32"},
	{"growth of the memory", "runtime/mem_wasm.go", "growMemory(int32(grow))",
		"simGrow(uint64(blocMax + grow*physPageSize))"},
	{"random scheduling", "runtime/proc.go", "const randomizeScheduler = raceenabled", "const randomizeScheduler = true"},
	// Elsewhere the sysmon thread does this when goroutines keep each other running.
	{"look at the network while busy", "runtime/proc.go", "\tif pp.schedtick%61 == 0 && !sched.runq.empty() {\n",
		`	if pp.schedtick%512 == 0 && netpollinited() && netpollAnyWaiters() {
		list, delta := netpoll(0)
		injectglist(&list)
		netpollAdjustWaiters(delta)
	}
	if pp.schedtick%61 == 0 && !sched.runq.empty() {
`},
	{"slow fsync", "syscall/fs_wasip1.go", "\terrno := fd_sync(int32(fd))\n",
		"\tsimDisk(fd, simSync)\n\terrno := fd_sync(int32(fd))\n"},
	{"slow read", "syscall/fs_wasip1.go", "\terrno := fd_read(", "\tsimDisk(fd, simRead)\n\terrno := fd_read("},
	{"slow pread", "syscall/fs_wasip1.go", "\terrno := fd_pread(", "\tsimDisk(fd, simRead)\n\terrno := fd_pread("},
	{"slow write", "syscall/fs_wasip1.go", "\terrno := fd_write(", "\tsimDisk(fd, simWrite)\n\terrno := fd_write("},
	{"slow pwrite", "syscall/fs_wasip1.go", "\terrno := fd_pwrite(", "\tsimDisk(fd, simWrite)\n\terrno := fd_pwrite("},
	after("hold back an open", "syscall/fs_wasip1.go",
		"func Open(path string, openmode int, perm uint32) (int, error) {\n",
		"\tif simBeforeOpen != nil {\n\t\tsimBeforeOpen(path)\n\t}\n"),
	// nats-server recognizes a full disk by the text of the error.
	{"errors in lower case", "syscall/syscall_wasip1.go", "\t\t\treturn s\n\t\t}\n\t}\n\treturn \"errno \"",
		"\t\t\treturn string(s[0]|('a'-'A')) + s[1:]\n\t\t}\n\t}\n\treturn \"errno \""},
	after("name of the host", "syscall/syscall_wasip1.go", "\tif key == \"kern.hostname\" {\n",
		"\t\tif name, ok := Getenv(\"HOSTNAME\"); ok {\n\t\t\treturn name, nil\n\t\t}\n"),
	{"text of EIO", "syscall/tables_wasip1.go", `"I/O error"`, `"input/output error"`},
	// nats-server forgets the name of a block that it has removed, and may then use it once more.
	{"empty path in open", "os/file_open_wasip1.go", "syscall.EINVAL", "syscall.ENOENT"},
	emptyPath("Stat(path string, st *Stat_t) error"),
	emptyPath("Unlink(path string) error"),
	emptyPath("Rmdir(path string) error"),
	{"TCP sockets", "net/net_fake.go", "\tif raddr != nil && ctrlCtxFn != nil {\n",
		`	if sotype == syscall.SOCK_STREAM && (family == syscall.AF_INET || raddr == nil && laddr.(*TCPAddr).isWildcard()) {
		return simSocket(ctx, net, family, sotype, laddr, raddr)
	}
	if raddr != nil && ctrlCtxFn != nil {
`},
	{"names of hosts", "net/lookup_unix.go", "func (r *Resolver) lookupHost(", "func (r *Resolver) usualLookupHost("},
	{"addresses of hosts", "net/lookup_unix.go", "func (r *Resolver) lookupIP(", "func (r *Resolver) usualLookupIP("},
	{"addresses of accepted connections", "net/fd_fake.go", "\tnetfd = newFD(\"tcp\", d)\n",
		"\tnetfd = newFD(\"tcp\", d)\n\tsimAddrs(netfd)\n"},
}

// emptyPath makes a function of package syscall say that the file "" does not exist, as on Linux.
func emptyPath(function string) patch {
	head := "func " + function + " {\n\tif path == \"\" {\n\t\treturn "
	return patch{"empty path in " + function, "syscall/fs_wasip1.go", head + "EINVAL", head + "ENOENT"}
}

// locks reports each lock to simLock, with its call site.
var locks = []patch{
	{"caller of a lock", "sync/mutex.go", "\tisync \"internal/sync\"\n",
		"\t\"internal/runtime/sys\"\n\tisync \"internal/sync\"\n"},
	{"caller of a read-write lock", "sync/rwmutex.go", "\t\"internal/race\"\n",
		"\t\"internal/race\"\n\t\"internal/runtime/sys\"\n"},
	reportLock("sync/mutex.go", "func (m *Mutex) Lock() {\n"),
	reportLock("sync/rwmutex.go", "func (rw *RWMutex) Lock() {\n"),
	reportLock("sync/rwmutex.go", "func (rw *RWMutex) RLock() {\n"),
	{"one report for a write lock", "sync/rwmutex.go", "\trw.w.Lock()\n", "\trw.w.mu.Lock()\n"},
	after("gap after an unlock", "sync/mutex.go", "func (m *Mutex) Unlock() {\n", "\tsimGap = true\n"),
	after("gap after a read lock", "sync/rwmutex.go", "func (rw *RWMutex) RUnlock() {\n", "\tsimGap = true\n"),
	after("no gap after a switch", "runtime/proc.go", "func execute(gp *g, inheritTime bool) {\n", "\tsimGap = false\n"),
}

// speedups change no result. Calls are slow in WebAssembly, and a program has only one thread.
var speedups = []patch{
	{"plain lock", "internal/sync/mutex.go", "\tif atomic.CompareAndSwapInt32(&m.state, 0, mutexLocked) {\n",
		"\tif m.state == 0 {\n\t\tm.state = mutexLocked\n"},
	{"plain unlock", "internal/sync/mutex.go", "\tnew := atomic.AddInt32(&m.state, -mutexLocked)\n",
		"\tm.state -= mutexLocked\n\tnew := m.state\n"},
	{"plain count of readers", "sync/atomic/type.go", "return AddInt32(&x.v, delta)", "x.v += delta; return x.v"},
	inline("Load"), inline("Loadp"), inline("LoadAcq"), inline("Load8"), inline("Load64"), inline("Loaduintptr"),
	inline("Loadint32"), inline("Loadint64"), inline("Store"), inline("StoreRel"), inline("Store8"), inline("Store64"),
	inline("Xadd"), inline("Xadd64"), inline("Xaddint32"), inline("Xaddint64"), inline("Xchg"), inline("Cas"),
	inline("CasRel"), inline("Cas64"), inline("Casuintptr"),
	{"stacks that seldom grow", "runtime/stack.go", "\tstackMin = 2048\n", "\tstackMin = 8192\n"},
	after("keys on the host", ed25519, "func newKeyFromSeed(privateKey, seed []byte) {\n",
		"\tif len(seed) == SeedSize && simKey(&privateKey[0], &seed[0]) {\n\t\treturn\n\t}\n"),
	after("signatures on the host", ed25519, "func sign(signature []byte, privateKey PrivateKey, message []byte) {\n",
		`	if len(privateKey) == PrivateKeySize && len(message) > 0 &&
		simSign(&signature[0], &privateKey[0], &message[0], uint32(len(message))) {
		return
	}
`),
	after("verification on the host", ed25519, "func Verify(publicKey PublicKey, message, sig []byte) bool {\n",
		`	if len(publicKey) == PublicKeySize && len(sig) == SignatureSize && len(message) > 0 {
		return simVerify(&sig[0], &publicKey[0], &message[0], uint32(len(message)))
	}
`),
}

const ed25519 = "crypto/ed25519/ed25519.go"

func after(name, file, anchor, text string) patch { return patch{name, file, anchor, anchor + text} }

func reportLock(file, head string) patch {
	return patch{"report a lock", file, head, "//go:noinline\n" + head + "\tsimLock(sys.GetCallerPC())\n"}
}

// inline lets the compiler inline an atomic operation of the runtime.
func inline(name string) patch {
	head := "func " + name + "("
	return patch{"inline " + name, "internal/runtime/atomic/atomic_wasm.go", "//go:noinline\n" + head, head}
}

// patchesFor returns all patches for the standard library in src.
func patchesFor(src string) []patch {
	// The host reuses memories. A program must not see how large the last one has made them.
	const firstSize = "first size of the memory"
	all := slices.Concat(patches, locks, speedups)
	if _, err := os.Stat(filepath.Join(src, "runtime", "os_wasmx.go")); err != nil {
		return append(all, patch{firstSize, "runtime/os_wasm.go", "uintptr(currentMemory()) * physPageSize", "bloc"})
	}
	for i, p := range all { // since Go 1.28, wasm shares these files with wasm32
		all[i].file = strings.Replace(p.file, "_wasm.go", "_wasmx.go", 1)
	}
	return append(all, patch{firstSize, "runtime/os_wasmx.go", "currentMemory()", "int32(bloc / physPageSize)"})
}

// Overlay is a patched part of one GOROOT.
type Overlay struct {
	src   string            // GOROOT/src
	files map[string]string // contents by path below src, or by absolute path
}

// New patches the standard library below goroot. The error wraps ErrAnchor when a patch does not
// apply.
func New(goroot string) (*Overlay, error) {
	o := &Overlay{src: filepath.Join(goroot, "src"), files: map[string]string{}}
	for _, p := range patchesFor(o.src) {
		text, ok := o.files[p.file]
		if !ok {
			b, err := os.ReadFile(filepath.Join(o.src, filepath.FromSlash(p.file)))
			if err != nil {
				return nil, fmt.Errorf("patch the standard library for %q: %w", p.name, err)
			}
			text = string(b)
		}
		if n := strings.Count(text, p.anchor); n != 1 {
			return nil, fmt.Errorf("%w: %q in %s: the anchor %q occurs %d times, want 1", ErrAnchor, p.name, p.file, p.anchor, n)
		}
		o.files[p.file] = strings.Replace(text, p.anchor, p.text, 1)
	}
	for _, pkg := range []string{"crypto/ed25519", "net", "runtime", "sync", "syscall"} {
		dir := path.Join("add", pkg)
		entries, err := added.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("read the overlay's own files: %w", err)
		}
		for _, e := range entries {
			b, err := added.ReadFile(path.Join(dir, e.Name()))
			if err != nil {
				return nil, fmt.Errorf("read the overlay's own files: %w", err)
			}
			o.files[path.Join(pkg, strings.TrimSuffix(e.Name(), ".txt"))] = string(b)
		}
	}
	return o, nil
}

// With returns an overlay that also has other files, by their absolute paths.
func (o *Overlay) With(files map[string]string) *Overlay {
	with := &Overlay{o.src, maps.Clone(o.files)}
	maps.Copy(with.files, files)
	return with
}

// Digest identifies the patched files and the place of their GOROOT.
func (o *Overlay) Digest() string {
	h := sha256.New()
	_, _ = fmt.Fprintln(h, o.src) // a hash takes everything
	for _, name := range slices.Sorted(maps.Keys(o.files)) {
		_, _ = fmt.Fprintf(h, "%s %d\n%s", name, len(o.files[name]), o.files[name])
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// File is the name of the JSON file that "go build -overlay" takes.
const File = "overlay.json"

// Write puts File and the patched sources below dir. File comes last and complete: where it exists,
// the others do, too.
func (o *Overlay) Write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("write overlay: %w", err)
	}
	replace := map[string]string{}
	for name, text := range o.files {
		from, to := filepath.Join(o.src, filepath.FromSlash(name)), filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		if filepath.IsAbs(name) {
			from, to = name, filepath.Join(dir, filepath.Base(name))
		}
		if err := publish(to, []byte(text)); err != nil {
			return err
		}
		replace[from] = to
	}
	b, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return fmt.Errorf("write overlay: %w", err)
	}
	return publish(filepath.Join(dir, File), b)
}

// publish writes a file in one step, because another build may use the same directory.
func publish(path string, b []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return fmt.Errorf("write overlay: %w", err)
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // it is only a rest
		return fmt.Errorf("write overlay: %w", err)
	}
	return nil
}
