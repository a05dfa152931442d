//go:build !linux

package simulation

func newMemory(uint64) *memory { return &memory{} }

func (m *memory) reserve(size uint64) bool {
	if grow := int(size) - len(m.all); grow > 0 {
		m.all = append(m.all, make([]byte, grow)...)
	}
	return true
}

// Free implements experimental.LinearMemory.
func (m *memory) Free() { m.all = nil }
