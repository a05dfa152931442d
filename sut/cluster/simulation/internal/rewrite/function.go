package rewrite

import (
	"math"
	"slices"
)

// Variables of Go's calling convention.
const (
	globalSP = 0 // the stack pointer
	localPC  = 0 // the parameter: where in the function to begin
	localSP  = 1 // a copy of the stack pointer
)

// A function is a Go function as a list of basic blocks.
type function struct {
	locals []byte // the type of each, after the parameter
	entry  code   // runs at each call, also at one that resumes the function
	blocks []block
}

// A block falls through to the next one, unless it jumps or returns.
type block struct {
	code    code
	pc      int64 // the lowest value of localPC that selects the block
	resumes bool  // a call of the function can begin here
}

type code []instruction

// anyArg matches every argument in a pattern.
const anyArg = math.MinInt64

func (c code) hasPrefix(pattern code) bool {
	if len(c) < len(pattern) {
		return false
	}
	for i, want := range pattern {
		if c[i].op != want.op || c[i].arg != want.arg && want.arg != anyArg {
			return false
		}
	}
	return true
}

func (c code) hasSuffix(pattern code) bool {
	return len(c) >= len(pattern) && c[len(c)-len(pattern):].hasPrefix(pattern)
}

// What Go's assembler writes: see cmd/internal/obj/wasm in its source.
var (
	reloadSP = code{{opGlobalGet, globalSP}, {opLocalSet, localSP}}
	setPC    = code{{opI32Const, anyArg}, {opLocalSet, localPC}}
	lowerSP  = code{{opLocalGet, localSP}, {opI32Const, anyArg}, {opI32Sub, 0}, {opLocalTee, localSP},
		{opGlobalSet, globalSP}}
	// A function returns 1 to switch goroutines. Its callers then do the same.
	unwind    = code{{opI32Const, 1}, {opReturn, 0}}
	afterCall = slices.Concat(reloadSP, code{{opGotoIf, anyArg}})
)

// parse splits a function into its basic blocks. It returns false for a function of another shape,
// such as most that are written in assembly language.
func parse(body []byte) (*function, bool) {
	r := &reader{rest: body}
	f := &function{locals: r.locals()}
	table, outer, ok := parseDispatch(r)
	if !ok {
		return nil, false
	}
	count := int(table[len(table)-1]) + 1
	all := make(code, 0, len(r.rest)*2/3)
	for i := range count {
		pc, _ := slices.BinarySearch(table, int64(i))
		from := len(all)
		if all, ok = parseBlock(r, all, table, outer, count-1-i); !ok {
			return nil, false
		}
		c := slices.Clip(all[from:])
		// After a panic the runtime resumes a function at the beginning of its call of deferreturn.
		resumes := i == 0 || f.blocks[i-1].code.hasSuffix(afterCall) || c.hasPrefix(lowerSP)
		f.blocks = append(f.blocks, block{c, int64(pc), resumes})
	}
	f.blocks[count-1].code = append(f.blocks[count-1].code, instruction{opUnreachable, 0})
	f.addBlock(slices.Clone(unwind))
	return f, true
}

// locals reads the type of each variable at the beginning of a function.
func (r *reader) locals() (types []byte) {
	for n := r.unsigned(); n > 0 && r.more(); n-- {
		count := uint8(r.unsigned()) // Go has 49 registers
		types = append(types, slices.Repeat([]byte{r.byte()}, int(count))...)
	}
	return types
}

// parseDispatch reads the beginning of a function. It returns the block for each value of localPC,
// and the labels around all blocks from the inside out: a loop for jumps, and a block for unwinding.
func parseDispatch(r *reader) (table []int64, outer []opcode, ok bool) {
	if !(code{r.instruction(), r.instruction()}).hasPrefix(reloadSP) {
		return nil, nil, false
	}
	in := r.instruction()
	for ; in.op == opBlock || in.op == opLoop; in = r.instruction() {
		outer = append(outer, in.op)
	}
	dispatch := r.instruction()
	if in != (instruction{opLocalGet, localPC}) || dispatch.op != opBrTable {
		return nil, nil, false
	}
	for table = append(table, r.unsigned()); int64(len(table)) <= dispatch.arg && r.more(); {
		table = append(table, r.unsigned())
	}
	last := table[len(table)-1]
	if r.instruction().op != opEnd || table[0] != 0 || !slices.IsSorted(table) || last >= int64(len(outer)) {
		return nil, nil, false
	}
	slices.Reverse(outer)
	return table, outer[last+1:], true
}

// parseBlock appends a basic block to c. later is the number of blocks after it.
func parseBlock(r *reader, c code, table []int64, outer []opcode, later int) (code, bool) {
	last := int64(len(table) - 1)
	for depth := 0; r.more(); {
		in := r.instruction()
		switch {
		case in.op == opNop:
			continue
		case in.op == opLocalTee && in.arg != localSP: // so that an address is always read from a variable
			c, in.op = append(c, instruction{opLocalSet, in.arg}), opLocalGet
		case in.op == opBrTable:
			return nil, false
		case in.op.opens():
			depth++
		case in.op == opEnd:
			if depth--; depth < 0 {
				return c, true
			}
			if c.hasSuffix(code{{opIf, void}, {opGoto, anyArg}}) {
				c, in = c[:len(c)-2], instruction{opGotoIf, c[len(c)-1].arg}
			}
		case (in.op == opBr || in.op == opBrIf) && in.arg >= int64(depth):
			switch label := int(in.arg) - depth - later; {
			case label < 0 && in.op == opBr: // since Go 1.28, a jump forward does not use the table
				in = instruction{opGoto, table[last] + 1 + int64(label)}
			case label < 0 || label >= len(outer):
				return nil, false
			case outer[label] == opBlock && in.op == opBrIf:
				in = instruction{opGotoIf, table[last] + 1}
			case outer[label] == opLoop && in.op == opBr && c.hasSuffix(setPC):
				pc := int64(uint32(c[len(c)-len(setPC)].arg))
				c, in = c[:len(c)-len(setPC)], instruction{opGoto, table[min(pc, last)]}
			default:
				return nil, false
			}
		}
		c = append(c, in)
	}
	return nil, false
}

// addBlock adds a block that only jumps reach, and returns its index.
func (f *function) addBlock(c code) int64 {
	f.blocks = append(f.blocks, block{code: c, pc: f.blocks[len(f.blocks)-1].pc + 1})
	return int64(len(f.blocks) - 1)
}

// addLocal returns the index of a new variable. It begins as zero.
func (f *function) addLocal(typ byte) int64 {
	f.locals = append(f.locals, typ)
	return int64(len(f.locals))
}
