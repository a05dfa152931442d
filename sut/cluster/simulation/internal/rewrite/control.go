package rewrite

import "slices"

// An encoder writes a function with direct jumps. WebAssembly can only jump to the end of an
// enclosing block, or to the beginning of an enclosing loop. So a jump into the middle of a loop
// sets localPC and goes to the loop's beginning, which passes it on.
type encoder struct {
	*function
	loopEnd []int // for the first block of a loop, the block after the loop; else 0
	// The first block that jumps to each block. The function's entry counts as block -1.
	firstFrom []int
	labels    []span // that enclose the next instruction, the innermost last
	out       []byte
}

// A span is a range of blocks: one block, or a loop. A branch to its label arrives before the first.
type span struct{ from, to int }

func (s span) has(block int) bool { return s.from <= block && block < s.to }

func (f *function) encode() []byte {
	e := &encoder{function: f}
	e.findLoops()
	e.out = appendUnsigned(e.out, int64(len(f.locals)))
	for _, typ := range f.locals {
		e.out = append(e.out, 1, typ)
	}
	e.emit(reloadSP...)
	e.emit(f.entry...)
	e.region(span{0, len(f.blocks)}, false)
	e.emit(instruction{opUnreachable, 0}, instruction{opEnd, 0})
	return e.out
}

func (e *encoder) findLoops() {
	e.loopEnd, e.firstFrom = make([]int, len(e.blocks)), make([]int, len(e.blocks))
	for i, b := range e.blocks {
		if e.firstFrom[i] = len(e.blocks); b.resumes {
			e.firstFrom[i] = -1
		}
	}
	for i, b := range e.blocks {
		for _, in := range b.code {
			switch to := int(in.arg); {
			case !in.op.isGoto():
			case to <= i:
				e.loopEnd[to] = i + 1
			default:
				e.firstFrom[to] = min(e.firstFrom[to], i)
			}
		}
	}
	for first := len(e.blocks) - 1; first >= 0; first-- { // loops must nest
		for i := first + 1; i < e.loopEnd[first]; i = max(i+1, e.loopEnd[i]) {
			e.loopEnd[first] = max(e.loopEnd[first], e.loopEnd[i])
		}
	}
}

// entered reports whether a block before the given one jumps into s.
func (e *encoder) entered(s span, before int) bool {
	return slices.Min(e.firstFrom[s.from:s.to]) < before
}

// region writes the whole function, or the body of a loop.
func (e *encoder) region(r span, isLoop bool) {
	var parts, entries []span
	for i := r.from; i < r.to; i = parts[len(parts)-1].to {
		part := span{i, max(i+1, e.loopEnd[i])}
		if isLoop && i == r.from {
			part.to = i + 1
		}
		if parts = append(parts, part); i > r.from && e.entered(part, r.from) {
			entries = append(entries, part)
		}
	}
	for _, part := range slices.Backward(parts[1:]) {
		e.open(opBlock, part)
	}
	if len(entries) > 0 {
		e.open(opBlock, parts[0])
		e.isBefore(entries[0])
		e.branch(opBrIf, r.from)
		e.dispatch(entries)
		e.close()
	}
	for i, part := range parts {
		loop := e.loopEnd[part.from] > 0 && (i > 0 || !isLoop)
		if i > 0 {
			if loop {
				e.setPC(part.from)
			}
			e.close()
		}
		if !loop {
			e.emit(e.blocks[part.from].code...)
			continue
		}
		e.open(opLoop, part)
		e.region(part, true)
		e.close()
	}
}

// dispatch jumps to the part that localPC selects, by binary search.
func (e *encoder) dispatch(parts []span) {
	for len(parts) > 1 {
		half := len(parts) / 2
		e.isBefore(parts[half])
		e.open(opIf, span{})
		e.dispatch(parts[:half])
		e.close()
		parts = parts[half:]
	}
	e.branch(opBr, parts[0].from)
}

func (e *encoder) isBefore(s span) {
	e.emit(code{{opLocalGet, localPC}, {opI32Const, e.blocks[s.from].pc}, {opI32LtU, 0}}...)
}

func (e *encoder) setPC(block int) {
	e.emit(code{{opI32Const, e.blocks[block].pc}, {opLocalSet, localPC}}...)
}

func (e *encoder) open(op opcode, s span) {
	e.emit(instruction{op, void})
	e.labels[len(e.labels)-1] = s
}

func (e *encoder) close() { e.emit(instruction{opEnd, 0}) }

// label finds the innermost label that leads to a block.
func (e *encoder) label(block int) (depth int, s span) {
	for !e.labels[len(e.labels)-1-depth].has(block) {
		depth++
	}
	return depth, e.labels[len(e.labels)-1-depth]
}

func (e *encoder) branch(op opcode, block int) {
	depth, _ := e.label(block)
	e.emit(instruction{op, int64(depth)})
}

func (e *encoder) emit(c ...instruction) {
	for _, in := range c {
		switch {
		case in.op.isGoto():
			depth, s := e.label(int(in.arg))
			if s.to > s.from+1 { // a loop
				e.setPC(int(in.arg))
			}
			op := opBr
			if in.op == opGotoIf {
				op = opBrIf
			}
			in = instruction{op, int64(depth)}
		case in.op.opens():
			e.labels = append(e.labels, span{})
		case in.op == opEnd && len(e.labels) > 0:
			e.labels = e.labels[:len(e.labels)-1]
		}
		e.out = in.appendTo(e.out)
	}
}
