package simulation

import (
	"bytes"

	"github.com/unibus/unibus/sut/cluster/simulation/rewrite"
)

// Blocks is the number of blocks whose coverage is recorded: the two sides of each branch in Functions.
func (p *Program) Blocks() int { return p.layout.Blocks() }

// Numbering is equal for programs that number their blocks alike.
func (p *Program) Numbering() string { return p.layout.Numbering() }

// FunctionOf names the function that has a block.
func (p *Program) FunctionOf(block int) string { return p.Functions[p.layout.FunctionOfBlock(block)] }

// shared is nil if no program runs, or if it was linked without names.
func (m *Machine) shared() *rewrite.Shared {
	if m.running == nil {
		return nil
	}
	return m.running.layout.SharedIn(m.running.mem.bytes())
}

// leftBlocks are the blocks of ended starts of a program that have not been taken.
type leftBlocks struct {
	of     *rewrite.Layout
	blocks []int
}

// TakeBlocks appends the blocks of Program that have run since the last call, also in starts that have
// ended. A block can occur twice. The call does not change the run.
func (m *Machine) TakeBlocks(into []int) []int {
	if m.Program == nil {
		return into
	}
	if m.left.of == &m.Program.layout {
		into = append(into, m.left.blocks...)
	}
	m.left = leftBlocks{}
	s := m.shared()
	if s == nil || m.running.layout != &m.Program.layout {
		return into
	}
	marks := s.Marks[:m.Program.Blocks()]
	for at := 0; ; {
		i := bytes.IndexByte(marks[at:], 1)
		if i < 0 {
			return into
		}
		at += i
		into, marks[at] = append(into, at), 0
	}
}

// Usage is what a program holds.
type Usage struct {
	Goroutines  int
	LiveHeap    uint64 // bytes that the last collection of garbage has found in use
	Collections int
}

// Usage is zero if no program runs. The call does not change the run.
func (m *Machine) Usage() Usage {
	s := m.shared()
	if s == nil {
		return Usage{}
	}
	return Usage{int(s.Goroutines), s.LiveHeap, int(s.Collections)}
}

// Collect makes the program collect its garbage as soon as the world runs.
func (m *Machine) Collect() {
	m.collect = m.running != nil
	m.w.wake(m, m.w.now)
}
