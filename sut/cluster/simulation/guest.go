package simulation

import (
	"bytes"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// This file reads block coverage and memory statistics from the guest, the program that runs on a simulated
// machine. The guest keeps them in a variable that the host accesses while the guest is idle: see
// [rewrite.Shared].

// Coverage is a set of functions, with one bit for each entry of [Program.Functions].
type Coverage = rewrite.Coverage

// Blocks returns the number of basic blocks whose coverage is recorded: both sides of each branch in p.Functions.
func (p *Program) Blocks() int { return p.layout.Blocks() }

// Numbering returns a digest of the block numbering. Block numbers are comparable between programs that have the
// same digest.
func (p *Program) Numbering() string { return p.layout.Numbering() }

// FunctionOf returns the name of the function that contains a block.
func (p *Program) FunctionOf(block int) string { return p.Functions[p.layout.FunctionOfBlock(block)] }

// sharedState returns the running program's shared variable. It returns nil if no program is running, or if the program
// was linked without function names.
func (m *Machine) sharedState() *rewrite.Shared {
	if m.running == nil {
		return nil
	}
	return m.running.layout.SharedIn(m.running.mem.bytes())
}

// pendingBlocks holds the blocks that were covered by processes that have exited, until TakeBlocks returns them.
type pendingBlocks struct {
	layout *rewrite.Layout // identifies the program that the block numbers belong to
	blocks []int
}

// TakeBlocks appends the blocks of m.Program that have run since the previous call, including in processes that
// have exited since. A block may be listed more than once. Calling TakeBlocks does not affect the run.
func (m *Machine) TakeBlocks(into []int) []int {
	if m.Program == nil {
		return into
	}
	// Block numbers are valid only for one program, and m.Program may have been replaced since a process started. So
	// both exited and running processes count only if they have m.Program's layout.
	if exited := m.exitedBlocks; exited.layout == &m.Program.layout {
		into = append(into, exited.blocks...)
	}
	m.exitedBlocks = pendingBlocks{}
	s := m.sharedState()
	if s == nil || m.running.layout != &m.Program.layout {
		return into
	}
	marks := s.Marks[:m.Program.Blocks()] // one byte per block, which the guest sets to 1
	for at := 0; ; {
		i := bytes.IndexByte(marks[at:], 1)
		if i < 0 {
			return into
		}
		at += i
		into = append(into, at)
		marks[at] = 0
	}
}

// Usage describes a program's goroutines and heap.
type Usage struct {
	Goroutines  int
	LiveHeap    uint64 // bytes that the last garbage collection found in use
	Collections int    // completed garbage collections
}

// Usage returns the running program's usage, or the zero value if no program is running. Calling Usage does not
// affect the run.
func (m *Machine) Usage() Usage {
	s := m.sharedState()
	if s == nil {
		return Usage{}
	}
	return Usage{Goroutines: int(s.Goroutines), LiveHeap: s.LiveHeap, Collections: int(s.Collections)}
}

// Collect makes the program start a garbage collection as soon as the world runs again.
func (m *Machine) Collect() {
	m.mustCollect = m.running != nil
	m.w.wake(m, m.w.now)
}
