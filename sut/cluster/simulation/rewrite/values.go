package rewrite

import (
	"errors"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// A value is on the stack of WebAssembly. Code for it is written as late as possible, so that constants
// and variables become operands. The upper half of a 32-bit value can be anything.
type value struct {
	kind  valueKind
	place amd64.Operand // a variable, or the value's own stackPlace
	plus  int64         // the constant, or what is yet to be added to place
	holds amd64.Condition
}

type valueKind uint8

const (
	isConstant valueKind = iota
	isPlaced
	isFlags // 1 if a condition holds; only at the top of the stack
)

// readFlags are the instructions that can take a value in the flags.
var readFlags = []opcode{opIf, opBrIf, opGotoIf, opSelect, opI32Eqz, opI64Eqz, opI32Wrap, opI64Extend}

func constant(n int64) value        { return value{plus: n} }
func at(place amd64.Operand) value  { return value{kind: isPlaced, place: place} }
func flags(c amd64.Condition) value { return value{kind: isFlags, holds: c} }

func (v value) reads(place amd64.Operand) bool { return v.kind == isPlaced && v.place == place }

// fits reports whether the value can be a part of an instruction with a size.
func (v value) fits(size amd64.Op) bool {
	return v.kind == isConstant && (size&amd64.Wide == 0 || amd64.Fits(v.plus))
}

func stackPlace(i int) amd64.Operand {
	if i < len(stackRegisters) {
		return stackRegisters[i].Operand()
	}
	return amd64.Slot(localSlots + i)
}

func (l *lowering) push(v value) {
	if l.stack = append(l.stack, v); localSlots+len(l.stack) >= amd64.Slots {
		l.err = errors.New("its stack is too deep")
	}
}

func (l *lowering) pop() (v value) {
	if len(l.stack) == 0 {
		l.err = errors.New("it takes a value from an empty stack")
		return v
	}
	v, l.stack = l.stack[len(l.stack)-1], l.stack[:len(l.stack)-1]
	return v
}

// move loads a register, with 32 bits for the size 0. It keeps the flags.
func (l *lowering) move(to amd64.Register, v value, size amd64.Op) {
	switch {
	case v.kind == isConstant && size == 0:
		l.Set(to, int64(uint32(v.plus)))
	case v.kind == isConstant:
		l.Set(to, v.plus)
	case v.kind == isFlags:
		l.Unary(v.holds.Set(), to.Operand())
		l.Binary(amd64.Load8, to, to.Operand())
	case v.plus != 0:
		l.Binary(amd64.Address|size, to, l.register(at(v.place), to).Plus(int32(v.plus)))
	case v.place != to.Operand() || size == 0 && to != registerSP:
		l.Binary(amd64.Load|size, to, v.place)
	}
}

// operand returns the place of a value. It may use the spare register.
func (l *lowering) operand(v value, spare amd64.Register) amd64.Operand {
	if v != at(v.place) {
		l.move(spare, v, amd64.Wide)
		return spare.Operand()
	}
	return v.place
}

// register is like operand, and uses the spare register for a value in memory too.
func (l *lowering) register(v value, spare amd64.Register) amd64.Register {
	if v.place.InMemory {
		l.move(spare, v, amd64.Wide)
		return spare
	}
	return l.operand(v, spare).Register
}

// write puts a value in any place. It may use CX.
func (l *lowering) write(to amd64.Operand, v value) {
	switch {
	case to == registerSP.Operand():
		l.move(registerSP, v, 0) // it is a part of addresses
	case !to.InMemory:
		l.move(to.Register, v, amd64.Wide)
	default:
		l.storeAt(amd64.Store|amd64.Wide, to, v)
	}
}

func (l *lowering) storeAt(op amd64.Op, to amd64.Operand, v value) {
	if v.fits(op) {
		l.Constant(op, to, int32(v.plus))
	} else {
		l.Binary(op, l.register(v, amd64.CX), to)
	}
}

// settle puts the i-th value of the stack in its own place.
func (l *lowering) settle(i int) {
	l.write(stackPlace(i), l.stack[i])
	l.stack[i] = at(stackPlace(i))
}

// release settles the values that read a variable, which is about to change.
func (l *lowering) release(variable amd64.Operand) {
	for i, v := range l.stack {
		if v.reads(variable) {
			l.settle(i)
		}
	}
}

func (l *lowering) assign(variable amd64.Operand, v value) {
	l.release(variable)
	l.write(variable, v)
}

func (l *lowering) saveFlags() {
	if top := len(l.stack) - 1; top >= 0 && l.stack[top].kind == isFlags {
		l.settle(top)
	}
}

// condition returns the state of the flags in which a 32-bit value is not zero.
func (l *lowering) condition(v value) amd64.Condition { return l.nonzero(v, 0) }

func (l *lowering) nonzero(v value, size amd64.Op) amd64.Condition {
	if v.kind == isFlags {
		return v.holds
	}
	r := l.register(v, amd64.AX)
	l.Binary(amd64.Test|size, r, r.Operand())
	return amd64.NotEqual
}

// target chooses the register for a result, after the operands were popped: best that of the variable
// which is set next. The instruction may change it before it has read its second operand.
func (l *lowering) target(second value) amd64.Register {
	to := stackPlace(len(l.stack))
	if l.rest.hasPrefix(code{{opLocalSet, anyArg}}) && l.rest[0].arg < int64(len(l.locals)) && len(l.stack) == 0 {
		to = l.locals[l.rest[0].arg].place
	}
	if to.InMemory || to.Register == registerSP || second.reads(to) {
		return amd64.AX
	}
	return to.Register
}

// result pushes the value in a register.
func (l *lowering) result(r amd64.Register) {
	l.push(at(r.Operand()))
	if r <= amd64.DX && !l.rest.hasPrefix(code{{opLocalSet, anyArg}}) {
		l.settle(len(l.stack) - 1)
	}
}
