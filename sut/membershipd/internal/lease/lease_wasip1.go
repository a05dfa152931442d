package lease

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	_ "unsafe" // for go:linkname
)

// This file emulates kernel leases for the simulation. Unlike real leases, they are keyed by path, never time out,
// and can be taken on a file that is already open. Only one Set per process is supported.

// beforeOpen is called by the simulation's standard library for each file that the process opens.
//
//go:linkname beforeOpen syscall.simBeforeOpen
var beforeOpen func(path string)

type lease struct {
	file     *os.File
	breaking atomic.Bool
	ended    chan struct{}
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

// duplicate bypasses the simulated lease by spelling the path differently.
func duplicate(f *os.File) (*os.File, error) {
	dir, name := filepath.Split(f.Name())
	return os.Open(dir + "./" + name)
}

func notifyOnBreak(breaking chan<- os.Signal) {
	beforeOpen = func(path string) {
		l := leaseOn(path)
		if l == nil || removed(l.file) {
			return
		}
		l.breaking.Store(true)
		select {
		case breaking <- syscall.SIGPOLL:
		default:
		}
		<-l.ended
	}
}

const supported = true
