package rewrite

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"sort"
	"unsafe"
)

// This file instruments the functions of a WebAssembly module for coverage. A covered function sets its bit in a
// [Coverage] bitmap when it is called. In addition, each basic block that one of its branches leads to sets a byte in
// [Shared].Marks, a variable that the program shares with the host.
//
// Instructions are written as {opcode, argument}. opGoto and opGotoIf are not WebAssembly, but this package's own
// jumps to a block index.

// A Layout describes where a rewritten module records its coverage. In its methods, a block is a basic block that
// a branch in a covered function leads to. Blocks are numbered from 0, function by function. For example, three
// covered functions with 2, 0 and 3 blocks have the coverage bits 0, 1 and 2, and blockEnds is {2, 2, 5}.
type Layout struct {
	sharedAddress int64       // the address of the Shared variable, or 0 if the module has none
	coverageBits  map[int]int // each covered function's coverage bit, by its position in the code section
	blockEnds     []int       // for each coverage bit, one more than the number of the function's last block
	digest        string

	firstInTable int // the first function's index in the indirect call table
}

// Blocks returns the number of blocks.
func (l Layout) Blocks() int { return l.firstBlock(len(l.blockEnds)) }

// Numbering returns a digest of the block numbering: the covered functions' names and block counts.
func (l Layout) Numbering() string { return l.digest }

// FunctionOfBlock returns the index in [Result.Functions] of the function that contains a block.
func (l Layout) FunctionOfBlock(block int) int { return sort.SearchInts(l.blockEnds, block+1) }

// FunctionAt returns the index in [Result.Functions] of the function that contains a program counter, and whether
// that function is covered. Go's WebAssembly port keeps the function's table index above the low 16 bits of a
// program counter.
func (l Layout) FunctionAt(pc uint64) (int, bool) {
	bit, ok := l.coverageBits[int(uint32(pc>>16))-l.firstInTable]
	return bit, ok
}

// firstBlock returns the number of the first block of the function with the given coverage bit.
func (l Layout) firstBlock(bit int) int {
	if bit == 0 {
		return 0
	}
	return l.blockEnds[bit-1]
}

// numberBlocks assigns block numbers and computes the digest. names and targets hold each covered function's name
// and branch targets. A function whose blocks do not all fit in Shared.Marks gets no numbers.
func (l *Layout) numberBlocks(names []string, targets [][]int64) {
	h, end := sha256.New(), 0
	for bit, blocks := range targets {
		if l.sharedAddress != 0 && end+len(blocks) <= maxBlocks {
			end += len(blocks)
		}
		l.blockEnds = append(l.blockEnds, end)
		_, _ = fmt.Fprintln(h, names[bit], end) // writing to a hash cannot fail
	}
	l.digest = fmt.Sprintf("%x", h.Sum(nil)[:8])
}

// compilerInsertedCall matches the runtime functions that the compiler calls from branches that it inserts itself.
// Those branches show whether the garbage collector is running or a slice is full, not what the program decided,
// so they are not covered.
var compilerInsertedCall = regexp.MustCompile(`^(runtime\.)?(gcWriteBarrier|wbMove|wbZero|growslice|panic|goPanic)`)

// branchTargets returns the sorted indexes of the blocks on both sides of each conditional branch, except for
// branches that the compiler inserted. f must be unchanged since parse. insertedCallees says, by function index,
// whether [compilerInsertedCall] matches the function's name.
func (f *function) branchTargets(insertedCallees map[int64]bool) (targets []int64) {
	unwindBlock := int64(len(f.blocks) - 1) // leaves the function for a goroutine switch
	byCompiler := func(block int64) bool {
		return slices.ContainsFunc(f.blocks[block].code, func(in instruction) bool {
			return in.op == opCall && insertedCallees[in.arg]
		})
	}
	for i, b := range f.blocks {
		// A conditional branch is an opGotoIf at the end of a block. If it is not taken, control falls through to the
		// next block, or follows a final opGoto.
		c, otherwise := b.code, int64(i+1)
		if c.hasSuffix(code{{opGoto, anyArg}}) {
			c, otherwise = c[:len(c)-1], c[len(c)-1].arg
		}
		if !c.hasSuffix(code{{opGotoIf, anyArg}}) {
			continue
		}
		if then := c[len(c)-1].arg; then != unwindBlock && !byCompiler(then) && !byCompiler(otherwise) {
			targets = append(targets, then, otherwise)
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// addCoverage instruments f to set its coverage bit on entry, and to set a mark in each of the target blocks.
func (f *function) addCoverage(l Layout, bit int, targets []int64) {
	zero := instruction{opLocalGet, f.addLocal(typeI32)} // a local that is never set
	at := int64(coverageAt + bit/8)
	// memory[at] |= 1 << (bit % 8). The address operands are zero, and at is the static offset.
	set := code{zero, zero, {opI32Load8, at}, {opI32Const, 1 << (bit % 8)}, {opI32Or, 0}, {opI32Store8, at}}
	f.blocks[0].code = append(set, f.blocks[0].code...)

	mark := l.sharedAddress + int64(unsafe.Offsetof(Shared{}.Marks)) + int64(l.firstBlock(bit))
	numbered := l.blockEnds[bit] - l.firstBlock(bit) // 0 if the function's blocks did not fit in Marks
	for _, i := range targets[:numbered] {
		// memory[mark] = 1
		f.blocks[i].code = append(code{zero, {opI32Const, 1}, {opI32Store8, mark}}, f.blocks[i].code...)
		// f.entry runs at each call, and ends up with an unused load of the highest mark. The runtime, wazero, then omits
		// the bounds checks of the stores, because it has already checked the same base with a higher offset.
		f.entry = code{zero, {opI32Load8, mark}, {opDrop, 0}}
		mark++
	}
}
