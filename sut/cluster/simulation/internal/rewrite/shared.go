package rewrite

import (
	"slices"
	"unsafe"
)

// A simulated program is Go code compiled to WebAssembly, and the host is the process that runs it. This file lets the
// host use one variable in the program's memory directly: to read runtime statistics and coverage, and to choose the
// locks at which the program may be paused.

const (
	lockSlots = 1 << 14 // size of the hash tables of lock call sites
	maxBlocks = 1 << 18 // limit on the number of basic blocks whose coverage is recorded
)

// Shared is a variable in the simulated program that the host reads and writes while the program is idle. Its
// layout must match simState, which package overlay adds to the Go runtime. The host must be little-endian, as
// wazero's compiler also requires.
type Shared struct {
	Goroutines, LiveHeap, Collections uint64 // statistics of the program's Go runtime

	Pausing uint64            // 1 makes the program ask the host before it takes a lock
	Visits  [lockSlots]uint32 // visit counts of lock call sites, indexed by the site's hash
	Ignored [lockSlots]bool   // the sites about which the program does not ask the host

	Marks [maxBlocks]byte // 1 for each basic block that has run; the program never reads them
}

// SharedIn returns a pointer to the shared variable in a program's linear memory, or nil if the module has none.
func (l Layout) SharedIn(memory []byte) *Shared {
	if l.sharedAddress == 0 {
		return nil
	}
	// The conversion to an array pointer panics unless the whole variable lies within memory.
	return (*Shared)(unsafe.Pointer((*[unsafe.Sizeof(Shared{})]byte)(memory[l.sharedAddress:])))
}

// findShared returns the address of the shared variable, or 0 if the module has none. The patched runtime has a
// function, simSharedAt, in which that address is the only address constant. names and bodies describe the module's
// functions, by index.
func findShared(names []string, bodies [][]byte) int64 {
	i := slices.Index(names, "runtime.simSharedAt")
	if i < 0 || i >= len(bodies) {
		return 0
	}
	r := &reader{rest: bodies[i]}
	r.locals() // skip the declarations of local variables
	for r.more() {
		if in := r.instruction(); in.op == opI64Const && in.arg >= lowestAddress { // smaller ones are not addresses
			return in.arg
		}
	}
	return 0
}
