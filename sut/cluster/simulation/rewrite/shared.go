package rewrite

import (
	"slices"
	"unsafe"
)

const (
	lockSlots = 1 << 14
	maxBlocks = 1 << 18
)

// Shared is a variable of the program that the host reads and writes while the program is idle. It
// mirrors simState in package overlay. The host must be little-endian, as for wazero's compiler.
type Shared struct {
	Goroutines, LiveHeap, Collections uint64

	Pausing uint64            // 1 makes the program ask the host before it takes a lock
	Visits  [lockSlots]uint32 // of the call sites of locks, by their hash
	Ignored [lockSlots]bool   // the program does not ask about these sites

	Marks [maxBlocks]byte // 1 for each block that has run; the program never reads them
}

// SharedIn returns the shared variable in a memory, or nil if the module has none.
func (l Layout) SharedIn(memory []byte) *Shared {
	if l.shared == 0 {
		return nil
	}
	return (*Shared)(unsafe.Pointer((*[unsafe.Sizeof(Shared{})]byte)(memory[l.shared:])))
}

// findShared returns the address of the shared variable, or 0.
func findShared(names []string, bodies [][]byte) int64 {
	i := slices.Index(names, "runtime.simSharedAt")
	if i < 0 || i >= len(bodies) {
		return 0
	}
	r := &reader{rest: bodies[i]}
	for r.locals(); r.more(); {
		if in := r.instruction(); in.op == opI64Const && in.arg >= lowestAddress {
			return in.arg
		}
	}
	return 0
}
