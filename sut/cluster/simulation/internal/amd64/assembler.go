// Package amd64 writes machine code, and runs it on Linux. Package rewrite translates programs to it.
//
// Each instance of a program has one range of addresses. The program cannot leave it, because its
// pointers and lengths have 32 bits. So it needs no bounds checks.
//
//	| stack of return addresses | state | the program's memory | reachable by a wrong pointer |
//	                                    ^ register Base
package amd64

import (
	"encoding/binary"
	"math"
)

// A Register has its number in the encoding.
type Register uint8

// Registers.
const (
	AX Register = iota
	CX
	DX
	BX
	SP
	BP
	SI
	DI
	R8
	R9
	R10
	R11
	R12
	R13
	R14
	Base // R15 has the address of the program's memory
)

// An Operand is a register, or the memory at Register + Index<<Shift + Offset.
type Operand struct {
	Register Register
	InMemory bool
	Indexed  bool
	Index    Register
	Shift    uint8
	Offset   int32
}

// Operand is the register itself.
func (r Register) Operand() Operand { return Operand{Register: r} }

// Plus is the memory at an offset from the address in the register.
func (r Register) Plus(offset int32) Operand {
	return Operand{Register: r, InMemory: true, Offset: offset}
}

// With adds an index to an address.
func (o Operand) With(index Register, shift uint8) Operand {
	o.Indexed, o.Index, o.Shift = true, index, shift
	return o
}

// An Op has an opcode of one or two bytes, then a prefix, then the flags below.
type Op uint32

const (
	// Wide makes an instruction use 64 bits. Without it, one that writes a register clears the upper half.
	Wide     Op = 1 << 24
	lowByte  Op = 1 << 25 // of a register is used
	extended Op = 1 << 26 // times the number that some opcodes have in the place of a register
)

// Instructions with a register and an operand. All but the stores change the register.
const (
	Add          Op = 0x03
	Or           Op = 0x0b
	And          Op = 0x23
	Sub          Op = 0x2b
	Xor          Op = 0x33
	Compare      Op = 0x3b
	Test         Op = 0x85
	Multiply     Op = 0x0faf
	Address      Op = 0x8d
	Load         Op = 0x8b
	Load8        Op = 0x0fb6 | lowByte
	Load16       Op = 0x0fb7
	LoadSigned8  Op = 0x0fbe | Wide
	LoadSigned16 Op = 0x0fbf | Wide
	LoadSigned32 Op = 0x63 | Wide
	Store        Op = 0x89
	Store8       Op = 0x88 | lowByte
	Store16      Op = 0x660089
	Ones         Op = 0xf30fb8
	LowZeros     Op = 0xf30fbc
	HighZeros    Op = 0xf30fbd

	// For these the register is one of X0 to X15.

	LoadVector  Op = 0x0f10
	StoreVector Op = 0x0f11
	XorVector   Op = 0x0f57
)

// Instructions with one operand. Shifts take their count from CX.
const (
	RotateLeft  Op = 0xd3
	ShiftLeft   Op = 0xd3 | 4*extended
	ShiftRight  Op = 0xd3 | 5*extended
	ShiftSigned Op = 0xd3 | 7*extended
	Call        Op = 0xff | 2*extended
	Jump        Op = 0xff | 4*extended
	Push        Op = 0xff | 6*extended
	Pop         Op = 0x8f
)

// A Condition is a state of the flags.
type Condition uint8

// Conditions. Below and Above are for unsigned numbers.
const (
	Below Condition = iota + 2
	NotBelow
	Equal
	NotEqual
	NotAbove
	Above
	Less Condition = iota + 6
	NotLess
	NotGreater
	Greater
	Always
)

// Not is the opposite.
func (c Condition) Not() Condition { return c ^ 1 }

// Move is the instruction that loads a register if the condition holds.
func (c Condition) Move() Op { return 0x0f40 | Op(c) | Wide }

// Set is the instruction that sets the low byte of its operand to 1 or 0.
func (c Condition) Set() Op { return 0x0f90 | Op(c) | lowByte }

// Fits reports whether a constant can be a part of an instruction.
func Fits(n int64) bool { return n == int64(int32(n)) }

func short(n int32) bool { return n == int32(int8(n)) }

// An Assembler writes one function.
type Assembler struct {
	code   []byte
	labels []int // their positions
	jumps  []reference
	calls  []reference
}

// A reference is a distance to a label or a function, in the four bytes before end. They begin as an
// offset from that target.
type reference struct{ end, target int }

func (r reference) resolve(code []byte, to int) {
	field := code[r.end-4:]
	binary.LittleEndian.PutUint32(field, binary.LittleEndian.Uint32(field)+uint32(to-r.end))
}

// Binary writes an instruction with a register and an operand.
func (a *Assembler) Binary(op Op, r Register, o Operand) {
	if prefix := byte(op >> 16); prefix != 0 {
		a.code = append(a.code, prefix)
	}
	rex := byte(op&Wide>>21) | byte(r>>3<<2|o.Index>>3<<1|o.Register>>3)
	if rex != 0 || op&lowByte != 0 {
		a.code = append(a.code, 0x40|rex)
	}
	if escape := byte(op >> 8); escape != 0 {
		a.code = append(a.code, escape)
	}
	a.code = append(a.code, byte(op))
	a.operand(byte(r&7<<3), o)
}

// operand writes the bytes ModRM and SIB, and the offset.
func (a *Assembler) operand(modRM byte, o Operand) {
	base, size := byte(o.Register&7), 0
	switch {
	case !o.InMemory:
		a.code = append(a.code, 0xc0|modRM|base)
		return
	case !short(o.Offset):
		modRM, size = modRM|0x80, 4
	case o.Offset != 0 || base == byte(BP):
		modRM, size = modRM|0x40, 1
	}
	switch {
	case o.Indexed:
		a.code = append(a.code, modRM|byte(SP), o.Shift<<6|byte(o.Index&7<<3)|base)
	case base == byte(SP):
		a.code = append(a.code, modRM|base, base<<3|base)
	default:
		a.code = append(a.code, modRM|base)
	}
	a.constant(int64(o.Offset), size)
}

func (a *Assembler) constant(n int64, size int) {
	a.code = binary.LittleEndian.AppendUint64(a.code, uint64(n))[:len(a.code)+size]
}

// Unary writes an instruction with one operand.
func (a *Assembler) Unary(op Op, o Operand) { a.Binary(op, Register(op/extended), o) }

// Constant writes a store, a shift, or one of Add to Compare, with a constant in the place of the register.
func (a *Assembler) Constant(op Op, o Operand, n int32) {
	wide, size := op&Wide, 1
	switch op &^= Wide; {
	case op == Store8:
		op = 0xc6 | lowByte
	case op == Store16:
		op, size = 0x6600c7, 2
	case op == Store:
		op, size = 0xc7, 4
	case op%extended == RotateLeft:
		op -= RotateLeft - 0xc1
	case short(n):
		op = 0x83 | op>>3*extended
	default:
		op, size = 0x81|op>>3*extended, 4
	}
	a.Unary(op|wide, o)
	a.constant(int64(n), size)
}

// Set loads any constant. It keeps the flags.
func (a *Assembler) Set(r Register, n int64) {
	switch {
	case uint64(n) > math.MaxUint32 && Fits(n):
		a.Constant(Store|Wide, r.Operand(), int32(n))
	case uint64(n) > math.MaxUint32:
		a.code = append(a.code, 0x48|byte(r>>3), 0xb8|byte(r&7))
		a.constant(n, 8)
	case r >= R8:
		a.code = append(a.code, 0x41)
		fallthrough
	default:
		a.code = append(a.code, 0xb8|byte(r&7))
		a.constant(n, 4)
	}
}

// A Label is a place in the function. They are numbered from 0 on.
type Label int

// NewLabel returns one that has no place yet.
func (a *Assembler) NewLabel() Label {
	a.labels = append(a.labels, 0)
	return Label(len(a.labels) - 1)
}

// Place puts a label before the next instruction.
func (a *Assembler) Place(l Label) { a.labels[l] = len(a.code) }

// JumpIf writes a jump of 6 bytes, or of 5 for Always.
func (a *Assembler) JumpIf(c Condition, to Label) {
	if c == Always {
		a.code = append(a.code, 0xe9)
	} else {
		a.code = append(a.code, 0x0f, 0x80|byte(c))
	}
	a.constant(0, 4)
	a.jumps = append(a.jumps, reference{len(a.code), int(to)})
}

// CallFunction calls one of [Module.Functions], without its first bytes.
func (a *Assembler) CallFunction(index int, skip int64) {
	a.code = append(a.code, 0xe8)
	a.constant(skip, 4)
	a.calls = append(a.calls, reference{len(a.code), index})
}

// Return returns from the function.
func (a *Assembler) Return() { a.code = append(a.code, 0xc3) }

// Finish returns the function.
func (a *Assembler) Finish() Function {
	for _, jump := range a.jumps {
		jump.resolve(a.code, a.labels[jump.target])
	}
	return Function{code: a.code, calls: a.calls}
}
