package lease

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	_ "unsafe" // for go:linkname
)

// In the simulation this file plays the kernel's part. Leases go by the name of a file, never time out,
// and do not notice that a file is open already. A process has one Set.

// beforeOpen is called by the simulation's standard library for each file that the process opens.
//
//go:linkname beforeOpen syscall.simBeforeOpen
var beforeOpen func(path string)

type lease struct {
	file   *os.File
	wanted atomic.Bool
	ended  chan struct{}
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

func take(f *os.File) error {
	leasesMu.Lock()
	defer leasesMu.Unlock()
	leases[f.Name()] = &lease{file: f, ended: make(chan struct{})}
	return nil
}

func drop(f *os.File) {
	leasesMu.Lock()
	defer leasesMu.Unlock()
	close(leases[f.Name()].ended)
	delete(leases, f.Name())
}

func isWanted(f *os.File) bool {
	l := leaseOn(f.Name())
	return l != nil && l.wanted.Load()
}

// duplicate gets past the lease with another spelling of the name.
func duplicate(f *os.File) (*os.File, error) {
	dir, name := filepath.Split(f.Name())
	return os.Open(dir + "./" + name)
}

func notify(wanted chan<- os.Signal) {
	beforeOpen = func(path string) {
		l := leaseOn(path)
		if l == nil || removed(l.file) {
			return
		}
		l.wanted.Store(true)
		select {
		case wanted <- syscall.SIGPOLL:
		default:
		}
		<-l.ended
	}
}

const supported = true
