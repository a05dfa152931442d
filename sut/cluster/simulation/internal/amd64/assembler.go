// Package amd64 assembles x86-64 machine code and runs it on Linux. Package rewrite uses it to compile the
// simulation's WebAssembly programs.
//
// Each instance of a program has one contiguous mapping. The program's pointers and lengths have 32 bits, and the
// mapping covers every address that they can form, so the generated code needs no bounds checks.
//
//	| stack of return addresses | state | the program's memory | reachable by a wrong pointer |
//	                                    ^ register MemoryBase
package amd64

import (
	"encoding/binary"
	"math"
)

// A Register is a general-purpose register. Its value is its number in the instruction encoding.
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
	MemoryBase // R15, which holds the address of the program's linear memory
)

// lowBits returns the three bits of the register's number that go in the opcode, the ModRM byte or the SIB byte.
func (r Register) lowBits() byte { return byte(r & 7) }

// highBit returns the fourth bit of the register's number, which goes in the REX prefix.
func (r Register) highBit() byte { return byte(r >> 3) }

// An Operand is a register, or the memory at Register + Index<<Shift + Offset.
type Operand struct {
	Register Register
	InMemory bool
	Indexed  bool
	Index    Register
	Shift    uint8
	Offset   int32
}

// Operand returns the register as an operand.
func (r Register) Operand() Operand { return Operand{Register: r} }

// MemoryAt returns the memory operand at r + offset.
func (r Register) MemoryAt(offset int32) Operand {
	return Operand{Register: r, InMemory: true, Offset: offset}
}

// WithIndex returns the memory operand o with index<<shift added to its address.
func (o Operand) WithIndex(index Register, shift uint8) Operand {
	o.Indexed, o.Index, o.Shift = true, index, shift
	return o
}

// An Op describes an instruction. Bits 0-7 are the opcode, bits 8-15 an optional escape byte (0x0f), and bits
// 16-23 an optional prefix. The higher bits hold the flags below.
type Op uint32

const (
	// Wide selects a 64-bit operand size (REX.W). Without it, a 32-bit write to a register clears the upper half.
	Wide        Op = 1 << 24
	lowByte     Op = 1 << 25 // uses a register's low byte, which needs a REX prefix for SP, BP, SI and DI
	opExtension Op = 1 << 26 // multiplied by the opcode extension (/digit) that goes in ModRM's reg field
)

// Instructions that take a register and an operand, for [Assembler.Binary]. The register is the destination, except
// in stores, and in Compare and Test, which only set the flags.
const (
	Add           Op = 0x03
	Or            Op = 0x0b
	And           Op = 0x23
	Sub           Op = 0x2b
	Xor           Op = 0x33
	Compare       Op = 0x3b
	Test          Op = 0x85
	Multiply      Op = 0x0faf
	LoadAddress   Op = 0x8d // LEA
	Load          Op = 0x8b
	Load8         Op = 0x0fb6 | lowByte
	Load16        Op = 0x0fb7
	LoadSigned8   Op = 0x0fbe | Wide
	LoadSigned16  Op = 0x0fbf | Wide
	LoadSigned32  Op = 0x63 | Wide
	Store         Op = 0x89
	Store8        Op = 0x88 | lowByte
	Store16       Op = 0x660089
	PopCount      Op = 0xf30fb8 // POPCNT
	TrailingZeros Op = 0xf30fbc // TZCNT
	LeadingZeros  Op = 0xf30fbd // LZCNT

	// In vector instructions, the register number selects one of X0 to X15.

	LoadVector  Op = 0x0f10
	StoreVector Op = 0x0f11
	XorVector   Op = 0x0f57
)

// Instructions that take one operand, for [Assembler.Unary]. Shifts and rotations take their count from CX.
const (
	RotateLeft  Op = 0xd3
	ShiftLeft   Op = 0xd3 | 4*opExtension
	ShiftRight  Op = 0xd3 | 5*opExtension
	ShiftSigned Op = 0xd3 | 7*opExtension
	Call        Op = 0xff | 2*opExtension
	Jump        Op = 0xff | 4*opExtension
	Push        Op = 0xff | 6*opExtension
	Pop         Op = 0x8f
)

// A Condition is an x86 condition code, which tests the CPU flags.
type Condition uint8

// Conditions. Below and Above compare unsigned numbers, and Less and Greater signed numbers. Always is not an x86
// condition code, and is valid only for [Assembler.JumpIf].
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

// Not returns the negated condition.
func (c Condition) Not() Condition { return c ^ 1 }

// MoveOp returns the instruction that loads a register if the condition holds (CMOVcc).
func (c Condition) MoveOp() Op { return 0x0f40 | Op(c) | Wide }

// Set returns the instruction that sets a byte to 1 if the condition holds, and to 0 otherwise (SETcc).
func (c Condition) Set() Op { return 0x0f90 | Op(c) | lowByte }

// FitsInt32 reports whether n can be encoded as a sign-extended 32-bit immediate.
func FitsInt32(n int64) bool { return n == int64(int32(n)) }

func fitsInt8(n int32) bool { return n == int32(int8(n)) }

// An Assembler assembles one function. The zero value is ready to use.
type Assembler struct {
	code   []byte
	labels []int // each label's offset in code
	jumps  []relocation
	calls  []relocation
}

// A relocation is the 32-bit relative displacement of a jump or call, in the four bytes before the offset end.
// target is a label or a function index. Until the relocation is resolved, those bytes hold an addend.
type relocation struct{ end, target int }

// resolve patches the displacement in code, given the target's offset from the start of code.
func (r relocation) resolve(code []byte, to int) {
	field := code[r.end-4:]
	binary.LittleEndian.PutUint32(field, binary.LittleEndian.Uint32(field)+uint32(to-r.end))
}

// Binary emits an instruction that takes a register and an operand.
func (a *Assembler) Binary(op Op, r Register, o Operand) {
	if prefix := byte(op >> 16); prefix != 0 {
		a.code = append(a.code, prefix)
	}
	// The REX prefix is 0100WRXB: W selects 64 bits, and R, X and B are the fourth bits of the register, the index
	// and the base.
	rex := r.highBit()<<2 | o.Index.highBit()<<1 | o.Register.highBit()
	if op&Wide != 0 {
		rex |= 1 << 3
	}
	if rex != 0 || op&lowByte != 0 {
		a.code = append(a.code, 0x40|rex)
	}
	if escape := byte(op >> 8); escape != 0 {
		a.code = append(a.code, escape)
	}
	a.code = append(a.code, byte(op))
	a.emitOperand(r.lowBits()<<3, o)
}

// emitOperand emits the ModRM byte and, if needed, the SIB byte and the displacement. The caller has set modRM's
// reg field.
func (a *Assembler) emitOperand(modRM byte, o Operand) {
	base := o.Register.lowBits()
	size := 0 // of the displacement
	switch {
	case !o.InMemory:
		a.code = append(a.code, 0xc0|modRM|base) // mod 11: a register
		return
	case !fitsInt8(o.Offset):
		modRM, size = modRM|0x80, 4 // mod 10: a 32-bit displacement
	case o.Offset != 0 || base == byte(BP): // BP and R13 cannot be a base without a displacement
		modRM, size = modRM|0x40, 1 // mod 01: an 8-bit displacement
	}
	switch {
	case o.Indexed: // SP in the r/m field announces a SIB byte: scale, index, base
		a.code = append(a.code, modRM|byte(SP), o.Shift<<6|o.Index.lowBits()<<3|base)
	case base == byte(SP): // SP and R12 cannot be a base without a SIB byte
		a.code = append(a.code, modRM|base, base<<3|base)
	default:
		a.code = append(a.code, modRM|base)
	}
	a.emitImmediate(int64(o.Offset), size)
}

// emitImmediate emits the low size bytes of n, in little-endian order.
func (a *Assembler) emitImmediate(n int64, size int) {
	a.code = binary.LittleEndian.AppendUint64(a.code, uint64(n))[:len(a.code)+size]
}

// Unary emits an instruction that takes one operand.
func (a *Assembler) Unary(op Op, o Operand) { a.Binary(op, Register(op/opExtension), o) }

// Immediate emits the immediate form of op, with the source n and the destination o. op must be a store, a shift, a
// rotation, or one of Add, Or, And, Sub, Xor and Compare.
func (a *Assembler) Immediate(op Op, o Operand, n int32) {
	form, size := immediateForm(op&^Wide, n)
	a.Unary(form|op&Wide, o)
	a.emitImmediate(int64(n), size)
}

// immediateForm returns the instruction that performs op with the immediate n, and the immediate's size in bytes.
func immediateForm(op Op, n int32) (_ Op, size int) {
	switch {
	case op == Store8:
		return 0xc6 | lowByte, 1
	case op == Store16:
		return 0x6600c7, 2
	case op == Store:
		return 0xc7, 4
	case op%opExtension == RotateLeft: // any shift or rotation: 0xc1 replaces 0xd3, and the extension stays
		return op - RotateLeft + 0xc1, 1
	}
	// In arithmetic, bits 3-5 of the opcode become the extension of 0x83 or 0x81.
	extension := (op >> 3) * opExtension
	if fitsInt8(n) {
		return 0x83 | extension, 1
	}
	return 0x81 | extension, 4
}

// Set loads any 64-bit constant into a register, without changing the CPU flags.
func (a *Assembler) Set(r Register, n int64) {
	switch {
	case uint64(n) > math.MaxUint32 && FitsInt32(n): // a small negative number, which is sign-extended
		a.Immediate(Store|Wide, r.Operand(), int32(n))
	case uint64(n) > math.MaxUint32: // REX.W MOV r64, imm64
		a.code = append(a.code, 0x48|r.highBit(), 0xb8|r.lowBits())
		a.emitImmediate(n, 8)
	case r >= R8:
		a.code = append(a.code, 0x41) // REX.B
		fallthrough
	default: // MOV r32, imm32, which clears the upper half
		a.code = append(a.code, 0xb8|r.lowBits())
		a.emitImmediate(n, 4)
	}
}

// A Label is a jump target within a function. Labels are numbered from 0, in order of creation.
type Label int

// NewLabel returns a new label, which [Assembler.BindLabel] must position if any jump refers to it.
func (a *Assembler) NewLabel() Label {
	a.labels = append(a.labels, 0)
	return Label(len(a.labels) - 1)
}

// BindLabel positions a label at the next instruction.
func (a *Assembler) BindLabel(l Label) { a.labels[l] = len(a.code) }

// JumpIf emits a conditional jump to a label. The jump always takes 6 bytes, or 5 if c is Always.
func (a *Assembler) JumpIf(c Condition, to Label) {
	if c == Always {
		a.code = append(a.code, 0xe9)
	} else {
		a.code = append(a.code, 0x0f, 0x80|byte(c))
	}
	a.emitImmediate(0, 4)
	a.jumps = append(a.jumps, relocation{end: len(a.code), target: int(to)})
}

// CallFunction emits a call to the function at an index of [Module.Functions]. The call enters the function skip
// bytes after its start.
func (a *Assembler) CallFunction(index int, skip int64) {
	a.code = append(a.code, 0xe8)
	a.emitImmediate(skip, 4)
	a.calls = append(a.calls, relocation{end: len(a.code), target: index})
}

// Return emits a return instruction.
func (a *Assembler) Return() { a.code = append(a.code, 0xc3) }

// Finish resolves the jumps and returns the assembled function. Calls are resolved when the module is linked.
func (a *Assembler) Finish() Function {
	for _, jump := range a.jumps {
		jump.resolve(a.code, a.labels[jump.target])
	}
	return Function{code: a.code, calls: a.calls}
}
