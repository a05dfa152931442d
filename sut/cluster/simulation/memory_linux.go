package simulation

import "golang.org/x/sys/unix"

// newMemory reserves the address space once, so that growing copies nothing.
func newMemory(limit uint64) *memory {
	const private = unix.MAP_PRIVATE | unix.MAP_ANON | unix.MAP_NORESERVE
	all, err := unix.Mmap(-1, 0, int(limit), unix.PROT_READ|unix.PROT_WRITE, private)
	if err != nil {
		panic("reserve memory for a simulated machine: " + err.Error())
	}
	_ = unix.Madvise(all, unix.MADV_HUGEPAGE) // only faster
	return &memory{all: all}
}

func (m *memory) reserve(size uint64) bool { return size <= uint64(len(m.all)) }

// Free implements experimental.LinearMemory.
func (m *memory) Free() {
	if m.all != nil {
		_ = unix.Munmap(m.all) // the mapping is ours
		m.all = nil
	}
}
