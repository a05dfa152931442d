package rewrite

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"sort"
	"unsafe"
)

// A Layout says where a rewritten module records its coverage. Blocks are the basic blocks to which
// a branch in one of the covered functions leads. They are numbered from 0 on.
type Layout struct {
	shared int64       // the address of Shared
	bits   map[int]int // of the covered functions, by their position in the code section
	ends   []int       // for each bit, the number after that of the function's last block
	digest string

	firstInTable int // the index for indirect calls of the first function
}

// Blocks is the number of blocks.
func (l Layout) Blocks() int { return l.first(len(l.ends)) }

// Numbering is equal for modules that number their blocks alike.
func (l Layout) Numbering() string { return l.digest }

// FunctionOfBlock returns an index of [Result.Functions].
func (l Layout) FunctionOfBlock(block int) int { return sort.SearchInts(l.ends, block+1) }

// FunctionAt returns the index in [Result.Functions] for a program counter, if that function is covered.
func (l Layout) FunctionAt(pc uint64) (int, bool) {
	bit, ok := l.bits[int(uint32(pc>>16))-l.firstInTable]
	return bit, ok
}

func (l Layout) first(bit int) int {
	if bit == 0 {
		return 0
	}
	return l.ends[bit-1]
}

// number gives the blocks their numbers. targets has those of each function.
func (l *Layout) number(names []string, targets [][]int64) {
	h, end := sha256.New(), 0
	for bit, blocks := range targets {
		if l.shared != 0 && end+len(blocks) <= maxBlocks {
			end += len(blocks)
		}
		l.ends = append(l.ends, end)
		_, _ = fmt.Fprintln(h, names[bit], end) // a hash takes everything
	}
	l.digest = fmt.Sprintf("%x", h.Sum(nil)[:8])
}

// implicit matches the functions that the compiler calls in branches of its own. Those tell whether
// the collector is at work or a slice is full, and not what the program has decided.
var implicit = regexp.MustCompile(`^(runtime\.)?(gcWriteBarrier|wbMove|wbZero|growslice|panic|goPanic)`)

// branchTargets returns the blocks on both sides of each branch. It needs the function as parse has
// left it. isImplicit tells by a function's index whether [implicit] matches its name.
func (f *function) branchTargets(isImplicit map[int64]bool) (targets []int64) {
	unwinding := int64(len(f.blocks) - 1)
	byCompiler := func(block int64) bool {
		return slices.ContainsFunc(f.blocks[block].code, func(in instruction) bool {
			return in.op == opCall && isImplicit[in.arg]
		})
	}
	for i, b := range f.blocks {
		c, otherwise := b.code, int64(i+1)
		if c.hasSuffix(code{{opGoto, anyArg}}) {
			c, otherwise = c[:len(c)-1], c[len(c)-1].arg
		}
		if !c.hasSuffix(code{{opGotoIf, anyArg}}) {
			continue
		}
		if then := c[len(c)-1].arg; then != unwinding && !byCompiler(then) && !byCompiler(otherwise) {
			targets = append(targets, then, otherwise)
		}
	}
	slices.Sort(targets)
	return slices.Compact(targets)
}

// cover makes the function set its bit when it is called, and its marks in the targets of branches.
func (f *function) cover(l Layout, bit int, targets []int64) {
	zero, at := instruction{opLocalGet, f.addLocal(typeI32)}, int64(coverageAt+bit/8)
	set := code{zero, zero, {opI32Load8, at}, {opI32Const, 1 << (bit % 8)}, {opI32Or, 0}, {opI32Store8, at}}
	f.blocks[0].code = append(set, f.blocks[0].code...)

	at = l.shared + int64(unsafe.Offsetof(Shared{}.Marks)) + int64(l.first(bit))
	for _, i := range targets[:l.ends[bit]-l.first(bit)] {
		f.blocks[i].code = append(code{zero, {opI32Const, 1}, {opI32Store8, at}}, f.blocks[i].code...)
		f.entry = code{zero, {opI32Load8, at}, {opDrop, 0}} // one bounds check for all: see shareChecks
		at++
	}
}
