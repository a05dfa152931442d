package rewrite

import (
	"errors"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// This file models the WebAssembly operand stack at compile time. Pushing a constant or a variable emits no code.
// The stack only records where the value is, so that the instruction that consumes it can use it directly as an
// operand. For example, "local.get 2; i64.const 8; i64.add" leaves a single entry: local 2 plus 8.
//
// An entry is materialized, that is, written to the register or slot for its stack position, when it would
// otherwise be lost: before the variable that it reads is assigned, or before the CPU flags that hold it are
// overwritten.
//
// The simulation compiles WebAssembly programs to amd64 code, and a funcCompiler is the state of that compiler for one
// function. A slot is a word in memory for a value that has no register.

// A value is an entry on the compile-time operand stack. The upper half of a 32-bit value is undefined.
type value struct {
	kind   valueKind
	place  amd64.Operand   // for kindPlaced: a variable, or the value's own stackPlace
	addend int64           // the constant, or the amount still to be added to place
	cond   amd64.Condition // for kindFlags: the condition under which the value is 1
}

type valueKind uint8

const (
	kindConstant valueKind = iota
	kindPlaced             // in a register or in memory
	kindFlags              // 1 or 0, depending on the CPU flags; only at the top of the stack
)

// flagConsumers are the instructions that accept an operand that is still in the CPU flags.
var flagConsumers = []opcode{opIf, opBrIf, opGotoIf, opSelect, opI32Eqz, opI64Eqz, opI32Wrap, opI64Extend}

// size32 is the counterpart of amd64.Wide: the operand size of a 32-bit instruction, which clears the upper half of
// the register that it writes.
const size32 amd64.Op = 0

// noOperand is the argument of resultRegister for an instruction without a second operand.
var noOperand value

func constantValue(n int64) value           { return value{addend: n} }
func placedValue(place amd64.Operand) value { return value{kind: kindPlaced, place: place} }
func flagsValue(c amd64.Condition) value    { return value{kind: kindFlags, cond: c} }

func (v value) reads(place amd64.Operand) bool { return v.kind == kindPlaced && v.place == place }

// fits reports whether v is a constant that can be the immediate of an instruction of the given size.
func (v value) fits(size amd64.Op) bool {
	return v.kind == kindConstant && (size&amd64.Wide == 0 || amd64.FitsInt32(v.addend))
}

// stackPlace returns the register or slot for position i of the operand stack.
func stackPlace(i int) amd64.Operand {
	if i < len(stackRegisters) {
		return stackRegisters[i].Operand()
	}
	return amd64.Slot(localSlots + i) // the first localSlots slots hold local variables
}

func (l *funcCompiler) push(v value) {
	l.stack = append(l.stack, v)
	if localSlots+len(l.stack) >= amd64.NumSlots {
		l.err = errors.New("the operand stack is too deep")
	}
}

func (l *funcCompiler) pop() (v value) {
	if len(l.stack) == 0 {
		l.err = errors.New("operand stack underflow")
		return v
	}
	v, l.stack = l.stack[len(l.stack)-1], l.stack[:len(l.stack)-1]
	return v
}

// move loads v into a register, without changing the CPU flags. size is amd64.Wide or size32.
func (l *funcCompiler) move(to amd64.Register, v value, size amd64.Op) {
	switch {
	case v.kind == kindConstant && size == size32:
		l.Set(to, int64(uint32(v.addend)))
	case v.kind == kindConstant:
		l.Set(to, v.addend)
	case v.kind == kindFlags:
		l.Unary(v.cond.Set(), to.Operand())     // SETcc writes only the low byte
		l.Binary(amd64.Load8, to, to.Operand()) // MOVZX clears the rest
	case v.addend != 0: // LEA adds without changing the flags
		l.Binary(amd64.LoadAddress|size, to, l.register(placedValue(v.place), to).MemoryAt(int32(v.addend)))
	// A 32-bit move of a register to itself clears its upper half. The upper half of registerSP, which holds the
	// goroutine's stack pointer, is always zero.
	case v.place != to.Operand() || size == size32 && to != registerSP:
		l.Binary(amd64.Load|size, to, v.place)
	}
}

// operand returns an operand that holds v. If v is not already in a register or in memory, it is loaded into
// spare.
func (l *funcCompiler) operand(v value, spare amd64.Register) amd64.Operand {
	if v != placedValue(v.place) { // a constant, the flags, or a place with an addend
		l.move(spare, v, amd64.Wide)
		return spare.Operand()
	}
	return v.place
}

// register returns a register that holds v. If v is not already in a register, it is loaded into spare.
func (l *funcCompiler) register(v value, spare amd64.Register) amd64.Register {
	if v.place.InMemory {
		l.move(spare, v, amd64.Wide)
		return spare
	}
	return l.operand(v, spare).Register
}

// write stores v in a register or in memory. It may clobber CX.
func (l *funcCompiler) write(to amd64.Operand, v value) {
	switch {
	case to == registerSP.Operand():
		l.move(registerSP, v, size32) // used as an index in addresses, so its upper half must be zero
	case !to.InMemory:
		l.move(to.Register, v, amd64.Wide)
	default:
		l.storeAt(amd64.Store|amd64.Wide, to, v)
	}
}

func (l *funcCompiler) storeAt(op amd64.Op, to amd64.Operand, v value) {
	if v.fits(op) {
		l.Immediate(op, to, int32(v.addend))
	} else {
		l.Binary(op, l.register(v, amd64.CX), to)
	}
}

// materialize writes the i-th stack value to its stackPlace.
func (l *funcCompiler) materialize(i int) {
	l.write(stackPlace(i), l.stack[i])
	l.stack[i] = placedValue(stackPlace(i))
}

// materializeReaders materializes the stack values that read a variable, before the variable is assigned.
func (l *funcCompiler) materializeReaders(variable amd64.Operand) {
	for i, v := range l.stack {
		if v.reads(variable) {
			l.materialize(i)
		}
	}
}

func (l *funcCompiler) assign(variable amd64.Operand, v value) {
	l.materializeReaders(variable)
	l.write(variable, v)
}

// saveFlags materializes the top stack value if it is in the CPU flags.
func (l *funcCompiler) saveFlags() {
	if top := len(l.stack) - 1; top >= 0 && l.stack[top].kind == kindFlags {
		l.materialize(top)
	}
}

// condition returns the condition that holds if the 32-bit value v is not zero. It may emit a test instruction.
func (l *funcCompiler) condition(v value) amd64.Condition { return l.nonzero(v, size32) }

func (l *funcCompiler) nonzero(v value, size amd64.Op) amd64.Condition {
	if v.kind == kindFlags {
		return v.cond
	}
	r := l.register(v, amd64.AX)
	l.Binary(amd64.Test|size, r, r.Operand())
	return amd64.NotEqual
}

// resultRegister chooses the register for an instruction's result, after the operands have been popped. If the
// next instruction stores the result in a local variable, it prefers that variable's register, which saves a move.
// It never returns a register that second reads, because the result register may be written before the second
// operand is read.
func (l *funcCompiler) resultRegister(second value) amd64.Register {
	to := stackPlace(len(l.stack))
	// l.rest holds the instructions after the current one. The stack must be empty, because a remaining entry might
	// still read the variable's old value.
	if l.rest.hasPrefix(code{{opLocalSet, anyArg}}) && l.rest[0].arg < int64(len(l.locals)) && len(l.stack) == 0 {
		to = l.locals[l.rest[0].arg].place
	}
	if to.InMemory || to.Register == registerSP || second.reads(to) {
		return amd64.AX
	}
	return to.Register
}

// pushResult pushes the value in r. A value in a scratch register (AX, CX or DX) is materialized, unless the next
// instruction stores it in a local variable.
func (l *funcCompiler) pushResult(r amd64.Register) {
	l.push(placedValue(r.Operand()))
	if r <= amd64.DX && !l.rest.hasPrefix(code{{opLocalSet, anyArg}}) {
		l.materialize(len(l.stack) - 1)
	}
}
