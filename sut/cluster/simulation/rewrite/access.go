package rewrite

import (
	"math"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// accesses has the instruction for each load and store, from opI32Load on. Floats are only bits.
var accesses = [...]amd64.Op{
	amd64.Load, amd64.Load | amd64.Wide, amd64.Load, amd64.Load | amd64.Wide,
	amd64.LoadSigned8, amd64.Load8, amd64.LoadSigned16, amd64.Load16,
	amd64.LoadSigned8, amd64.Load8, amd64.LoadSigned16, amd64.Load16, amd64.LoadSigned32, amd64.Load,
	amd64.Store, amd64.Store | amd64.Wide, amd64.Store, amd64.Store | amd64.Wide,
	amd64.Store8, amd64.Store16, amd64.Store8, amd64.Store16, amd64.Store,
}

// memory returns the operand for an address and an offset. It may use the spare register. The offset of
// the result has room for maxClear bytes more.
func (l *lowering) memory(address value, in instruction, spare amd64.Register) amd64.Operand {
	small := func(n int64) bool { return n >= 0 && in.arg >= 0 && n < math.MaxInt32-maxClear-in.arg }
	switch {
	case !small(0):
		l.fail("the offset is too large", in)
	case address.kind == isConstant && small(address.plus):
		return amd64.Base.Plus(int32(address.plus + in.arg))
	case address.reads(registerSP.Operand()) && small(address.plus):
		return amd64.Base.Plus(int32(address.plus+in.arg)).With(registerSP, 0)
	}
	l.move(spare, address, 0)
	return amd64.Base.Plus(int32(in.arg)).With(spare, 0)
}

func (l *lowering) load(in instruction) {
	from := l.memory(l.pop(), in, amd64.AX)
	to := l.target(value{})
	l.Binary(accesses[in.op-opI32Load], to, from)
	l.result(to)
}

func (l *lowering) store(in instruction) {
	v := l.pop()
	l.storeAt(accesses[in.op-opI32Load], l.memory(l.pop(), in, amd64.AX), v)
}

// copyOrClear writes short ones of a constant size as loads and stores.
func (l *lowering) copyOrClear(in instruction) {
	if len(l.stack) != len(stackRegisters) || in.op == opMemoryFill && l.stack[1] != constant(0) {
		l.fail("this is not how Go copies or clears memory", in)
		return
	}
	to, from, size := l.stack[0], l.stack[1], l.stack[2]
	short := func(limit int64) bool {
		return size.kind == isConstant && size.plus >= vectorSize && size.plus <= limit
	}
	routine := amd64.Copy
	switch l.stack = nil; {
	case in.op == opMemoryCopy && short(maxCopy):
		l.vectors(amd64.LoadVector, from, size.plus, 1) // all before any store: both ranges may overlap
		l.vectors(amd64.StoreVector, to, size.plus, 1)
	case in.op == opMemoryFill && short(maxClear):
		l.Binary(amd64.XorVector, 0, amd64.Operand{})
		l.vectors(amd64.StoreVector, to, size.plus, 0)
	case in.op == opMemoryFill:
		routine = amd64.Clear
		fallthrough
	default:
		for i, v := range []value{to, from, size} {
			l.move(stackRegisters[i], v, 0)
		}
		l.Unary(amd64.Call, routine.Operand())
	}
}

// vectors loads or stores a range. With the step 0 it uses only the first vector register.
func (l *lowering) vectors(op amd64.Op, address value, size int64, step amd64.Register) {
	first := l.memory(address, instruction{}, amd64.AX)
	for i, offset := range offsets(size) {
		place := first
		place.Offset += int32(offset)
		l.Binary(op, amd64.Register(i)*step, place)
	}
}
