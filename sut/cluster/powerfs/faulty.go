package powerfs

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// maxDelay bounds the delay of an operation.
const maxDelay = 60 * time.Second

// permille is the whole of cluster.DiskFault.PerMille.
const permille = 1000

// fault is a disk fault in force.
//
//	SetFault ──> in force ──┬── ClearFault ────> gone; delayed operations continue
//	               ^  Renew │
//	               └────────┴── lease expires ──> the same
type fault struct {
	cluster.DiskFault
	until  time.Time
	timer  *time.Timer
	ended  chan struct{}
	room   int        // free pages, for DiskFull
	rng    *rand.Rand // uses source
	source *rand.PCG

	seen, hit, bytes uint64
}

// checkFault rejects invalid faults.
func checkFault(f cluster.DiskFault) error {
	slow := f.Kind == cluster.DiskSlowSync || f.Kind == cluster.DiskSlowRead
	switch f.Kind {
	case cluster.DiskFull, cluster.DiskSyncError, cluster.DiskWriteError, cluster.DiskReadError, cluster.DiskSlowSync,
		cluster.DiskSlowRead, cluster.DiskLyingSync, cluster.DiskCrash:
	default:
		return fmt.Errorf("there is no disk fault of the kind %q", f.Kind)
	}
	switch {
	case f.ID == "":
		return fmt.Errorf("a disk fault needs an id")
	case slow && (f.DelayMS <= 0 || f.DelayMS > ms(maxDelay) || f.JitterMS < 0 || f.JitterMS > f.DelayMS):
		return fmt.Errorf("%s by %v +- %v ms: the delay must be above 0 and at most %v, and the jitter not above it",
			f.Kind, f.DelayMS, f.JitterMS, ms(maxDelay))
	case !slow && f.DelayMS+f.JitterMS != 0:
		return fmt.Errorf("%s has no delay", f.Kind)
	case f.PerMille < 0 || f.PerMille >= permille:
		return fmt.Errorf("%s hits %d operations in a thousand: use 1 to 999, or 0 for all", f.Kind, f.PerMille)
	case f.Under != "" && path.Clean("/"+f.Under) != "/"+f.Under:
		return fmt.Errorf("%q is not a clean path below the data directory", f.Under)
	case f.Kind == cluster.DiskFull && (f.Under != "" || f.PerMille != 0 || f.FreeBytes < 0):
		return fmt.Errorf("a full disk affects every file and every write, and has 0 free bytes or more")
	case (f.Kind == cluster.DiskCrash) != (f.Nth > 0):
		return fmt.Errorf("%s at change %d: a crash needs a change from 1 on, and no other fault has one", f.Kind, f.Nth)
	case f.Kind != cluster.DiskFull && f.FreeBytes != 0:
		return fmt.Errorf("%s has no free bytes: only a full disk has", f.Kind)
	}
	return nil
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// SetFault begins a fault for the length of the lease, or replaces the one with the same ID.
func (fs *FS) SetFault(want cluster.DiskFault, lease time.Duration) error {
	if err := checkFault(want); err != nil {
		return err
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.endFault(want.ID)
	f := &fault{DiskFault: want, until: fs.time().Add(lease), ended: make(chan struct{}),
		room: int(want.FreeBytes / PageSize)}
	f.source = rand.NewPCG(want.Seed, golden)
	f.rng = rand.New(f.source)
	if fs.clock == nil {
		f.timer = time.AfterFunc(lease, func() { fs.expire(f) })
	}
	fs.faults = append(fs.faults, f)
	return nil
}

// expire ends a fault whose lease has expired.
func (fs *FS) expire(f *fault) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if left := time.Until(f.until); left > 0 { // it was renewed at the last moment
		f.timer.Reset(left)
		return
	}
	if fs.fault(f.ID) == f {
		fs.endFault(f.ID)
	}
}

func (fs *FS) fault(id string) *fault {
	for _, f := range fs.faults {
		if f.ID == id {
			return f
		}
	}
	return nil
}

func (fs *FS) endFault(id string) {
	for i, f := range fs.faults {
		if f.ID == id {
			if f.timer != nil {
				f.timer.Stop()
			}
			close(f.ended)
			fs.faults = append(fs.faults[:i:i], fs.faults[i+1:]...)
			return
		}
	}
}

// ClearFault ends a fault, if it is there. Delayed operations continue.
func (fs *FS) ClearFault(id string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.endFault(id)
}

// RenewFaults extends the lease of every fault in force. It does not revive expired ones.
func (fs *FS) RenewFaults(lease time.Duration) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.faults {
		if fs.inForce(f) {
			f.until = fs.time().Add(lease)
			if f.timer != nil {
				f.timer.Reset(lease)
			}
		}
	}
}

// inForce reports whether f's lease lasts. It can end before its timer fires, or without a timer.
func (fs *FS) inForce(f *fault) bool { return fs.time().Before(f.until) }

// Faults returns the faults in force.
func (fs *FS) Faults() []cluster.DiskFaultState {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	out := []cluster.DiskFaultState{}
	for _, f := range fs.faults {
		if fs.inForce(f) {
			out = append(out, cluster.DiskFaultState{DiskFault: f.DiskFault, Remaining: f.until.Sub(fs.time()).Seconds(),
				Seen: f.seen, Hit: f.hit, Bytes: f.bytes})
		}
	}
	return out
}

// hits counts an operation and returns the fault of that kind that affects it, or nil.
func (fs *FS) hits(kind cluster.DiskFaultKind, n *inode) *fault {
	for _, f := range fs.faults {
		if f.Kind != kind || !fs.inForce(f) || !n.under(f.Under) {
			continue
		}
		f.seen++
		if f.PerMille == 0 || f.rng.IntN(permille) < f.PerMille {
			f.hit++
			return f
		}
	}
	return nil
}

// under reports whether an inode is in a directory or below it, by its last name.
func (n *inode) under(dir string) bool {
	if dir == "" {
		return true
	}
	if n.parent == nil {
		return false
	}
	return strings.HasPrefix(n.parent.path(n.label)+"/", dir+"/")
}

// Op is a kind of operation that a fault can delay.
type Op int

// Operations that can be delayed.
const (
	OpSync Op = iota
	OpRead
)

// Delay returns how long an operation must wait. It closes ended when the wait is over early.
func (fs *FS) Delay(op Op, ino uint64) (d time.Duration, ended <-chan struct{}) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.get(ino)
	if err != nil {
		return 0, nil
	}
	kind := cluster.DiskSlowSync
	if op == OpRead {
		kind = cluster.DiskSlowRead
	}
	f := fs.hits(kind, n)
	if f == nil {
		return 0, nil
	}
	late := f.DelayMS + f.JitterMS*(2*f.rng.Float64()-1)
	return time.Duration(late * float64(time.Millisecond)), f.ended
}

// space returns how much of a write fits, and takes that space.
func (fs *FS) space(n *inode, off, length int64) (int64, error) {
	f := fs.full(n)
	if f == nil || length == 0 {
		return length, nil
	}
	for i := off / PageSize; i <= (off+length-1)/PageSize; i++ {
		if i < int64(len(n.pages)) && n.pages[i] != nil {
			continue
		}
		if f.room > 0 {
			f.room--
			continue
		}
		fits := max(0, i*PageSize-off)
		f.hit++
		f.bytes += uint64(length - fits)
		if fits == 0 {
			return 0, syscall.ENOSPC
		}
		return fits, nil
	}
	return length, nil
}

// entryRoom takes the page that a new directory needs.
func (fs *FS) entryRoom(d *inode) error {
	f := fs.full(d)
	switch {
	case f == nil:
		return nil
	case f.room > 0:
		f.room--
		return nil
	}
	f.hit++
	return syscall.ENOSPC
}

// full returns the fault that fills the disk, and counts the operation.
func (fs *FS) full(n *inode) *fault {
	f := fs.hits(cluster.DiskFull, n)
	if f != nil {
		f.hit-- // only what does not fit counts
	}
	return f
}

// free returns the free pages of a full disk. ok is false if the disk is not full.
func (fs *FS) free() (pages int, ok bool) {
	for _, f := range fs.faults {
		if f.Kind == cluster.DiskFull && fs.inForce(f) {
			return f.room, true
		}
	}
	return 0, false
}

// Free returns the number of free pages, at most most.
func (fs *FS) Free(most int) int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if n, ok := fs.free(); ok {
		return min(n, most)
	}
	return most
}
