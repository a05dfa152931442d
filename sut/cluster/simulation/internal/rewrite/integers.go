package rewrite

import "github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"

// This file compiles WebAssembly's numeric instructions to amd64.
//
// A funcCompiler compiles one function, and embeds the assembler. It keeps WebAssembly's operand stack at compile time,
// where a value is a constant, a register or memory slot plus an addend, or a condition in the CPU flags. That defers
// code until a value is used. AX and CX are scratch registers.

// WebAssembly orders its i32 and i64 opcodes in the same way, so these tables serve both sizes.
var (
	// comparisons holds the conditions for the opcodes that follow opI32Eqz and opI64Eqz.
	comparisons = [...]amd64.Condition{amd64.Equal, amd64.NotEqual, amd64.Less, amd64.Below, amd64.Greater, amd64.Above,
		amd64.NotGreater, amd64.NotAbove, amd64.NotLess, amd64.NotBelow}
	// bitCounts holds clz, ctz and popcnt, the opcodes just before opI32Add and opI64Add.
	bitCounts = [...]amd64.Op{amd64.LeadingZeros, amd64.TrailingZeros, amd64.PopCount}
	// arithmetic holds the opcodes from opI32Add and opI64Add on. The gap is for division and remainder.
	arithmetic = [...]amd64.Op{amd64.Add, amd64.Sub, amd64.Multiply,
		firstLogical: amd64.And, amd64.Or, amd64.Xor,
		firstShift: amd64.ShiftLeft, amd64.ShiftSigned, amd64.ShiftRight, amd64.RotateLeft}
	// signExtensions holds the three opcodes that end with opI64Extend32.
	signExtensions = [...]amd64.Op{amd64.LoadSigned8, amd64.LoadSigned16, amd64.LoadSigned32}
)

// Indexes in the arithmetic table.
const firstDivision, firstLogical, firstShift = 3, 7, 10

// integerSize returns the operand size of an integer instruction, and the opcodes of eqz and add for that size, from
// which the tables above are indexed.
func integerSize(op opcode) (size amd64.Op, eqz, add opcode) {
	isI64Comparison := op >= opI64Eqz && op < opF32Eq
	isI64Arithmetic := op > opI32Rotr
	if isI64Comparison || isI64Arithmetic {
		return amd64.Wide, opI64Eqz, opI64Add
	}
	return size32, opI32Eqz, opI32Add
}

// compileNumeric compiles a numeric instruction or a select.
func (l *funcCompiler) compileNumeric(in instruction) {
	op := in.op
	size, eqz, add := integerSize(op)
	// The opcode's index in each table, which is out of range for the tables that do not have it.
	comparison := int(op) - int(eqz) - 1
	bitCount := int(op) - int(add) + len(bitCounts)
	signExtension := int(op) - int(opI64Extend32) + len(signExtensions) - 1
	operation := int(op) - int(add)
	switch {
	case op == opI32Wrap: // needs no code, because the upper half of a 32-bit value is ignored
	case op == opI64Extend:
		l.zeroExtend()
	case op == opI64ExtendS:
		l.unary(amd64.LoadSigned32)
	case op == opSelect:
		l.selectValue()
	case op == eqz:
		l.push(flagsValue(l.nonzero(l.pop(), size).Not()))
	case comparison >= 0 && comparison < len(comparisons):
		second := l.pop()
		l.combine(amd64.Compare|size, l.register(l.pop(), amd64.AX), second)
		l.push(flagsValue(comparisons[comparison]))
	case bitCount >= 0 && bitCount < len(bitCounts):
		l.unary(bitCounts[bitCount] | size)
	case signExtension >= 0 && signExtension < len(signExtensions):
		l.unary(signExtensions[signExtension])
	case size == amd64.Wide && operation >= firstDivision && operation < firstLogical: // i32 division is unsupported
		l.divide(operation - firstDivision)
	case operation >= 0 && operation < len(arithmetic) && arithmetic[operation] != 0:
		l.binary(arithmetic[operation], size, operation >= firstShift)
	case floatOps[op].calculate != nil: // floating point is not compiled; the host computes the one result
		l.emitHostRequest(floatRequestBase+int(op), signature{params: floatOps[op].operands, results: 1})
	default:
		l.fail("unsupported instruction", in)
	}
}

// zeroExtend compiles i64.extend_i32_u, which clears the upper half of a value.
func (l *funcCompiler) zeroExtend() {
	switch v := l.pop(); {
	case v.kind == kindConstant:
		l.push(constantValue(int64(uint32(v.addend))))
	case v.kind == kindFlags, v == placedValue(registerSP.Operand()):
		// 0 or 1, or the stack pointer: the upper half is zero
		l.push(v)
	default:
		to := l.resultRegister(noOperand)
		l.move(to, v, size32) // a 32-bit move clears the upper half
		l.pushResult(to)
	}
}

// selectValue compiles select as a conditional move.
func (l *funcCompiler) selectValue() {
	takeFirst := l.condition(l.pop())
	second := l.pop()
	v := l.pop()
	to := l.resultRegister(second)
	l.move(to, v, amd64.Wide)
	l.Binary(takeFirst.Not().MoveOp(), to, l.operand(second, amd64.CX))
	l.pushResult(to)
}

func (l *funcCompiler) unary(op amd64.Op) {
	from := l.operand(l.pop(), amd64.AX)
	to := l.resultRegister(noOperand)
	l.Binary(op, to, from)
	l.pushResult(to)
}

// binary compiles an arithmetic, logical or shift instruction. Adding or subtracting a constant usually emits no
// code: the constant is folded into the value's addend.
func (l *funcCompiler) binary(op, size amd64.Op, isShift bool) {
	second := l.pop()
	first := l.pop()
	if op == amd64.Sub && second.kind == kindConstant {
		op, second.addend = amd64.Add, -second.addend
	}
	addsConstant := op == amd64.Add && second.kind == kindConstant
	if addsConstant && (first.kind == kindConstant || amd64.FitsInt32(first.addend+second.addend)) {
		first.addend += second.addend
		l.push(first)
		return
	}
	to := l.resultRegister(second)
	l.move(to, first, amd64.Wide)
	switch {
	case !isShift:
		l.combine(op|size, to, second)
	case second.kind == kindConstant:
		l.Immediate(op|size, to.Operand(), int32(second.addend))
	default:
		l.move(amd64.CX, second, size32) // amd64 takes a variable shift count in CL
		l.Unary(op|size, to.Operand())
	}
	l.pushResult(to)
}

// combine emits a two-operand instruction, in its immediate form if second is a suitable constant.
// [amd64.Assembler.Immediate] cannot encode a multiplication.
func (l *funcCompiler) combine(op amd64.Op, first amd64.Register, second value) {
	if second.fits(op) && op&^amd64.Wide != amd64.Multiply {
		l.Immediate(op, first.Operand(), int32(second.addend))
	} else {
		l.Binary(op, first, l.operand(second, amd64.CX))
	}
}

// divide compiles i64.div_s, div_u, rem_s or rem_u, which variant selects with the values 0 to 3.
func (l *funcCompiler) divide(variant int) {
	l.move(amd64.CX, l.pop(), amd64.Wide)
	l.move(amd64.AX, l.pop(), amd64.Wide)
	routine, result := amd64.DivideSigned, amd64.AX
	if isUnsigned := variant%2 == 1; isUnsigned {
		routine = amd64.Divide
	}
	if isRemainder := variant >= 2; isRemainder {
		result = amd64.DX
	}
	// The routine divides AX by CX, and returns the quotient in AX and the remainder in DX.
	l.Unary(amd64.Call, routine.Operand())
	l.pushResult(result)
}
