package rewrite

import "github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"

// The instructions for integers have the same order for both sizes.
var (
	// comparisons follow opI32Eqz and opI64Eqz.
	comparisons = [...]amd64.Condition{amd64.Equal, amd64.NotEqual, amd64.Less, amd64.Below, amd64.Greater, amd64.Above,
		amd64.NotGreater, amd64.NotAbove, amd64.NotLess, amd64.NotBelow}
	// counts come before opI32Add and opI64Add.
	counts = [...]amd64.Op{amd64.HighZeros, amd64.LowZeros, amd64.Ones}
	// arithmetic begins at opI32Add and opI64Add. The gap is for divisions.
	arithmetic = [...]amd64.Op{amd64.Add, amd64.Sub, amd64.Multiply,
		firstLogical: amd64.And, amd64.Or, amd64.Xor,
		firstShift: amd64.ShiftLeft, amd64.ShiftSigned, amd64.ShiftRight, amd64.RotateLeft}
	// extensions end at opI64Extend32.
	extensions = [...]amd64.Op{amd64.LoadSigned8, amd64.LoadSigned16, amd64.LoadSigned32}
)

// Positions in arithmetic.
const firstDivision, firstLogical, firstShift = 3, 7, 10

func (l *lowering) compute(in instruction) {
	size, eqz, add := amd64.Op(0), opI32Eqz, opI32Add
	if in.op >= opI64Eqz && in.op < opF32Eq || in.op > opI32Rotr {
		size, eqz, add = amd64.Wide, opI64Eqz, opI64Add
	}
	switch op := in.op; {
	case op == opI32Wrap:
	case op == opI64Extend:
		l.extend()
	case op == opI64ExtendS:
		l.unary(amd64.LoadSigned32)
	case op == opSelect:
		l.choose()
	case op == eqz:
		l.push(flags(l.nonzero(l.pop(), size).Not()))
	case op > eqz && int(op-eqz) <= len(comparisons):
		second := l.pop()
		l.combine(amd64.Compare|size, l.register(l.pop(), amd64.AX), second)
		l.push(flags(comparisons[op-eqz-1]))
	case op < add && int(add-op) <= len(counts):
		l.unary(counts[len(counts)-int(add-op)] | size)
	case op <= opI64Extend32 && int(opI64Extend32-op) < len(extensions):
		l.unary(extensions[len(extensions)-1-int(opI64Extend32-op)])
	case op >= opI64Add+firstDivision && op < opI64Add+firstLogical:
		l.divide(op - opI64Add - firstDivision)
	case op >= add && int(op-add) < len(arithmetic) && arithmetic[op-add] != 0:
		l.binary(arithmetic[op-add], size, op-add >= firstShift)
	case floats[op].calculate != nil:
		l.request(firstCalculation+int(op), signature{floats[op].operands, 1})
	default:
		l.fail("Go's compiler does not use it", in)
	}
}

// extend clears the upper half.
func (l *lowering) extend() {
	switch v := l.pop(); {
	case v.kind == isConstant:
		l.push(constant(int64(uint32(v.plus))))
	case v.kind == isFlags, v == at(registerSP.Operand()):
		l.push(v)
	default:
		to := l.target(value{})
		l.move(to, v, 0)
		l.result(to)
	}
}

func (l *lowering) choose() {
	first := l.condition(l.pop())
	second := l.pop()
	v := l.pop()
	to := l.target(second)
	l.move(to, v, amd64.Wide)
	l.Binary(first.Not().Move(), to, l.operand(second, amd64.CX))
	l.result(to)
}

func (l *lowering) unary(op amd64.Op) {
	from := l.operand(l.pop(), amd64.AX)
	to := l.target(value{})
	l.Binary(op, to, from)
	l.result(to)
}

func (l *lowering) binary(op, size amd64.Op, isShift bool) {
	second := l.pop()
	first := l.pop()
	if op == amd64.Sub && second.kind == isConstant {
		op, second.plus = amd64.Add, -second.plus
	}
	if op == amd64.Add && second.kind == isConstant && (first.kind == isConstant || amd64.Fits(first.plus+second.plus)) {
		first.plus += second.plus
		l.push(first)
		return
	}
	to := l.target(second)
	switch l.move(to, first, amd64.Wide); {
	case !isShift:
		l.combine(op|size, to, second)
	case second.kind == isConstant:
		l.Constant(op|size, to.Operand(), int32(second.plus))
	default:
		l.move(amd64.CX, second, 0)
		l.Unary(op|size, to.Operand())
	}
	l.result(to)
}

// combine writes an instruction whose second operand may be a constant.
func (l *lowering) combine(op amd64.Op, first amd64.Register, second value) {
	if second.fits(op) && op&^amd64.Wide != amd64.Multiply {
		l.Constant(op, first.Operand(), int32(second.plus))
	} else {
		l.Binary(op, first, l.operand(second, amd64.CX))
	}
}

// divide writes one of div_s, div_u, rem_s and rem_u, which are counted from 0 on.
func (l *lowering) divide(which opcode) {
	l.move(amd64.CX, l.pop(), amd64.Wide)
	l.move(amd64.AX, l.pop(), amd64.Wide)
	l.Unary(amd64.Call, [...]amd64.Routine{amd64.DivideSigned, amd64.Divide}[which%2].Operand())
	l.result([...]amd64.Register{amd64.AX, amd64.DX}[which/2])
}
