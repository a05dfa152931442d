package lease

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	_ "unsafe" // for go:linkname
)

// This file emulates Linux's file leases for the simulation, which runs the daemon as WebAssembly. While a lease is
// held, opening the file blocks, and the holder gets a signal that the lease is "breaking". The daemon uses that to
// verify a file before the server reads it (lease.go).
//
// Unlike real leases, these are keyed by path, never time out, and can be taken on a file that is already open. Only
// one Set per process is supported, because there is only one beforeOpen.

// beforeOpen is called by the simulation's standard library for each file that the process opens.
//
//go:linkname beforeOpen syscall.simBeforeOpen
var beforeOpen func(path string)

type lease struct {
	file     *os.File
	breaking atomic.Bool   // someone is waiting to open the file
	ended    chan struct{} // closed by releaseLease
}

var (
	leasesMu sync.Mutex
	leases   = map[string]*lease{}
)

func leaseOn(path string) *lease {
	leasesMu.Lock()
	defer leasesMu.Unlock()
	return leases[path]
}

func acquireLease(f *os.File) error {
	leasesMu.Lock()
	defer leasesMu.Unlock()
	leases[f.Name()] = &lease{file: f, ended: make(chan struct{})}
	return nil
}

func releaseLease(f *os.File) {
	leasesMu.Lock()
	defer leasesMu.Unlock()
	close(leases[f.Name()].ended)
	delete(leases, f.Name())
}

func isBreaking(f *os.File) bool {
	l := leaseOn(f.Name())
	return l != nil && l.breaking.Load()
}

// duplicate opens a leased file again for its holder. Spelling the path differently bypasses the simulated lease.
func duplicate(f *os.File) (*os.File, error) {
	dir, name := filepath.Split(f.Name())
	return os.Open(dir + "./" + name)
}

// notifyOnBreak makes each open of a leased file signal breaking, and then wait until the lease is released.
func notifyOnBreak(breaking chan<- os.Signal) {
	beforeOpen = func(path string) {
		l := leaseOn(path)
		if l == nil || removed(l.file) { // a lease does not cover a new file at the same path
			return
		}
		l.breaking.Store(true)
		select {
		case breaking <- syscall.SIGPOLL:
		default: // like signal.Notify, never block on the channel
		}
		<-l.ended
	}
}

const supported = true
