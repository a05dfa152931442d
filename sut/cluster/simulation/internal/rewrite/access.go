package rewrite

import (
	"math"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// This file compiles WebAssembly loads, stores and bulk memory instructions to amd64.
//
// A funcCompiler compiles one function, and its methods Unary and Binary emit one amd64 instruction each. It tracks the
// operand stack at compile time. A value on that stack has an addend: either the value is that constant, or the addend
// is still to be added to a register or memory slot. That lets an addition be folded into an address.
//
// The register amd64.MemoryBase holds the address of the linear memory, and registerSP holds the stack pointer of the
// compiled program's goroutine, as an offset into that memory.

// memoryOps holds the amd64 instruction for each WebAssembly load and store, indexed by opcode - opI32Load. Floats
// are moved as integers of the same size.
var memoryOps = [...]amd64.Op{
	// i32.load, i64.load, f32.load, f64.load
	amd64.Load, amd64.Load | amd64.Wide, amd64.Load, amd64.Load | amd64.Wide,
	// i32.load8 and i32.load16, each signed and unsigned
	amd64.LoadSigned8, amd64.Load8, amd64.LoadSigned16, amd64.Load16,
	// i64.load8, i64.load16 and i64.load32, each signed and unsigned
	amd64.LoadSigned8, amd64.Load8, amd64.LoadSigned16, amd64.Load16, amd64.LoadSigned32, amd64.Load,
	// i32.store, i64.store, f32.store, f64.store
	amd64.Store, amd64.Store | amd64.Wide, amd64.Store, amd64.Store | amd64.Wide,
	// i32.store8, i32.store16, i64.store8, i64.store16, i64.store32
	amd64.Store8, amd64.Store16, amd64.Store8, amd64.Store16, amd64.Store,
}

// memoryOperand returns the operand for a linear memory address plus the static offset of in. It may clobber
// spare. The caller can add up to maxInlineClear to the result's Offset without overflow, as moveVectors does.
//
//	address                  operand
//	constant                 [MemoryBase + addend + offset]
//	registerSP plus addend   [MemoryBase + registerSP + addend + offset]
//	anything else            [MemoryBase + spare + offset], after moving the address to spare
func (l *funcCompiler) memoryOperand(address value, in instruction, spare amd64.Register) amd64.Operand {
	staticOffset := in.arg
	// An amd64 displacement is a signed 32-bit number.
	fitsDisplacement := func(addend int64) bool {
		return addend >= 0 && staticOffset >= 0 && addend < math.MaxInt32-maxInlineClear-staticOffset
	}
	switch {
	case !fitsDisplacement(0):
		l.fail("the offset is too large", in)
	case address.kind == kindConstant && fitsDisplacement(address.addend):
		return amd64.MemoryBase.MemoryAt(int32(address.addend + staticOffset))
	case address.reads(registerSP.Operand()) && fitsDisplacement(address.addend):
		// The upper half of the goroutine's stack pointer is always zero, so it can be the index register as it is.
		return amd64.MemoryBase.MemoryAt(int32(address.addend+staticOffset)).WithIndex(registerSP, 0)
	}
	l.move(spare, address, size32) // a 32-bit move, which clears the upper half
	return amd64.MemoryBase.MemoryAt(int32(staticOffset)).WithIndex(spare, 0)
}

func (l *funcCompiler) load(in instruction) {
	from := l.memoryOperand(l.pop(), in, amd64.AX)
	to := l.resultRegister(noOperand)
	l.Binary(memoryOps[in.op-opI32Load], to, from)
	l.pushResult(to)
}

func (l *funcCompiler) store(in instruction) {
	v := l.pop()
	l.storeAt(memoryOps[in.op-opI32Load], l.memoryOperand(l.pop(), in, amd64.AX), v)
}

// copyOrClear compiles memory.copy and memory.fill. A short range of constant size is inlined as vector loads and
// stores, and any other range calls an assembly routine.
func (l *funcCompiler) copyOrClear(in instruction) {
	// Only what Go's compiler emits is supported: the three operands are the whole stack, and a fill writes zeros.
	const operands = 3
	if len(l.stack) != operands || in.op == opMemoryFill && l.stack[1] != constantValue(0) {
		l.fail("this is not how Go copies or clears memory", in)
		return
	}
	to, from, size := l.stack[0], l.stack[1], l.stack[2] // for a fill, from is the zero to write
	canInline := func(limit int64) bool {
		return size.kind == kindConstant && size.addend >= vectorSize && size.addend <= limit
	}
	l.stack = nil
	switch {
	case in.op == opMemoryCopy && canInline(maxInlineCopy):
		l.moveVectors(amd64.LoadVector, from, size.addend, nextRegister) // load everything first: the ranges may overlap
		l.moveVectors(amd64.StoreVector, to, size.addend, nextRegister)
	case in.op == opMemoryCopy:
		l.callRoutine(amd64.Copy, to, from, size)
	case canInline(maxInlineClear):
		l.Binary(amd64.XorVector, 0, amd64.Operand{}) // X0 = 0
		l.moveVectors(amd64.StoreVector, to, size.addend, sameRegister)
	default:
		l.callRoutine(amd64.Clear, to, from, size)
	}
}

// callRoutine calls a routine that takes 32-bit arguments in stackRegisters.
func (l *funcCompiler) callRoutine(routine amd64.Routine, arguments ...value) {
	for i, v := range arguments {
		l.move(stackRegisters[i], v, size32)
	}
	l.Unary(amd64.Call, routine.Operand())
}

// Values for the step parameter of moveVectors: how far the vector register advances from one instruction to the next.
const (
	sameRegister amd64.Register = 0 // all instructions use X0
	nextRegister amd64.Register = 1 // the instructions use X0, X1 and so on
)

// moveVectors emits the vector loads or stores that cover size bytes at address.
func (l *funcCompiler) moveVectors(op amd64.Op, address value, size int64, step amd64.Register) {
	first := l.memoryOperand(address, instruction{}, amd64.AX)
	for i, offset := range vectorOffsets(size) {
		place := first
		place.Offset += int32(offset)
		l.Binary(op, amd64.Register(i)*step, place)
	}
}
