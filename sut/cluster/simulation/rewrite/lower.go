package rewrite

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// The use of the registers. AX and CX are free within an instruction.
const (
	registerPC = amd64.DX  // localPC, at the beginning of a function and before a call; otherwise free
	registerSP = amd64.R14 // both globalSP and localSP
)

var (
	// localRegisters have the first variables. Go's compiler uses these most. The others have slots.
	localRegisters = []amd64.Register{amd64.BX, amd64.BP, amd64.SI, amd64.DI, amd64.R11, amd64.R12, amd64.R13}
	// stackRegisters have the lowest values on the stack of WebAssembly.
	stackRegisters = []amd64.Register{amd64.R8, amd64.R9, amd64.R10}
)

const (
	// localSlots is how many slots there are for variables. The stack has the others.
	localSlots = 48
	// resumeCheck is the size of a Go function's first two instructions, which direct calls skip.
	resumeCheck = 8
)

// A lowering writes the machine code of a function in one pass. Label i is at block i.
type lowering struct {
	amd64.Assembler
	*translator
	self   callee
	locals []value
	saved  []amd64.Operand // by a helper, for its caller
	stack  []value
	scopes []scope
	block  int  // the present one
	rest   code // of the block, after the present instruction
	err    error
}

// A scope is a block, a loop or an if of WebAssembly.
type scope struct {
	op                opcode
	branch, otherwise amd64.Label
}

func (t *translator) lower(f *function, self callee) (amd64.Function, error) {
	l := &lowering{translator: t, self: self}
	var resumes []int
	for i, b := range f.blocks {
		if l.NewLabel(); b.resumes || i == 0 {
			resumes = append(resumes, i)
		}
	}
	l.placeLocals(f)
	resume := l.NewLabel()
	if self.convention == goFunction {
		l.Binary(amd64.Test, registerPC, registerPC.Operand())
		l.JumpIf(amd64.NotEqual, resume)
	}
	for i, op := range l.saved {
		if l.Unary(amd64.Push, op); i < self.params {
			l.Binary(amd64.Load|amd64.Wide, op.Register, amd64.Argument(i))
		}
	}
	for i, b := range f.blocks {
		l.Place(amd64.Label(i))
		l.block = i
		for l.rest = b.code; len(l.rest) > 0 && l.err == nil; {
			in := l.rest[0]
			l.rest = l.rest[1:]
			l.instruction(in)
		}
	}
	l.Place(resume)
	l.dispatch(f, resumes)
	return l.Finish(), l.err
}

func (l *lowering) fail(what string, in instruction) {
	if l.err == nil {
		l.err = fmt.Errorf("instruction %#x %d: %s", in.op, in.arg, what)
	}
}

// placeLocals gives a place to each variable that is ever set. The others are the constant 0.
func (l *lowering) placeLocals(f *function) {
	l.locals = make([]value, l.self.params+len(f.locals))
	isSet := make([]bool, len(l.locals))
	for _, b := range f.blocks {
		for _, in := range b.code {
			if (in.op == opLocalSet || in.op == opLocalTee) && in.arg < int64(len(isSet)) {
				isSet[in.arg] = true
			}
		}
	}
	placed := 0
	for i := range l.locals {
		switch {
		case l.self.convention == goFunction && i == localPC:
			l.locals[i] = at(registerPC.Operand())
		case l.self.convention == goFunction && i == localSP:
			l.locals[i] = at(registerSP.Operand())
		case isSet[i] || i < l.self.params:
			l.locals[i], placed = at(localPlace(placed)), placed+1
			if l.self.convention == helper {
				l.saved = append(l.saved, l.locals[i].place)
			}
		}
	}
	if placed > localSlots || len(l.saved) > len(localRegisters) {
		l.err = fmt.Errorf("it has %d variables", placed)
	}
}

func localPlace(i int) amd64.Operand {
	if i < len(localRegisters) {
		return localRegisters[i].Operand()
	}
	return amd64.Slot(i - len(localRegisters))
}

// dispatch jumps to the one of some blocks that registerPC selects, by binary search.
func (l *lowering) dispatch(f *function, blocks []int) {
	for len(blocks) > 1 {
		half := len(blocks) / 2
		upper := amd64.Label(blocks[half])
		if len(blocks) > 2 {
			upper = l.NewLabel()
		}
		l.Constant(amd64.Compare, registerPC.Operand(), int32(f.blocks[blocks[half]].pc))
		l.JumpIf(amd64.NotBelow, upper)
		if l.dispatch(f, blocks[:half]); len(blocks) == 2 {
			return
		}
		l.Place(upper)
		blocks = blocks[half:]
	}
	l.JumpIf(amd64.Always, amd64.Label(blocks[0]))
}

func (l *lowering) instruction(in instruction) {
	if !slices.Contains(readFlags, in.op) {
		l.saveFlags()
	}
	switch op := in.op; {
	case op == opNop:
	case op == opDrop:
		l.pop()
	case op >= opLocalGet && op <= opGlobalSet:
		l.variable(in)
	case op >= opI32Const && op <= opF64Const:
		l.push(constant(in.arg))
	case op.isLoad():
		l.load(in)
	case op.isStore():
		l.store(in)
	case op == opMemoryCopy, op == opMemoryFill:
		l.copyOrClear(in)
	case op == opCall, op == opCallIndirect:
		l.call(in)
	case op == opReturn:
		l.leave()
	case op == opUnreachable:
		l.Unary(amd64.Call, amd64.Trap.Operand())
		l.stack = nil
	case op <= opBrIf, op.isGoto():
		l.control(in)
	default:
		l.compute(in)
	}
}

func (l *lowering) variable(in instruction) {
	var v value
	switch {
	case in.op <= opLocalTee && in.arg < int64(len(l.locals)):
		v = l.locals[in.arg]
	case in.op <= opLocalTee || in.arg >= amd64.Globals:
		l.fail("no such variable", in)
	case in.arg == globalSP:
		v = at(registerSP.Operand())
	default:
		v = at(amd64.Global(int(in.arg)))
	}
	if in.op != opLocalGet && in.op != opGlobalGet {
		l.assign(v.place, l.pop())
	}
	if in.op != opLocalSet && in.op != opGlobalSet {
		l.push(v)
	}
}

func (l *lowering) control(in instruction) {
	innermost := len(l.scopes) - 1
	switch {
	case in.op.opens():
		s := scope{in.op, l.NewLabel(), l.NewLabel()}
		if l.scopes = append(l.scopes, s); in.op == opIf {
			l.JumpIf(l.condition(l.pop()).Not(), s.otherwise)
		} else if in.op == opLoop {
			l.Place(s.branch)
		}
	case in.op.isGoto() && int(in.arg) <= l.block:
		l.jumpBack(in.op == opGotoIf, amd64.Label(in.arg))
	case in.op.isGoto():
		l.jump(in.op == opGotoIf, amd64.Label(in.arg))
	case in.arg > int64(innermost):
		l.fail("no such label", in)
	case in.op == opElse:
		l.JumpIf(amd64.Always, l.scopes[innermost].branch)
		l.Place(l.scopes[innermost].otherwise)
		l.scopes[innermost].op = opElse
	case in.op == opEnd:
		s := l.scopes[innermost]
		if l.scopes = l.scopes[:innermost]; s.op == opIf {
			l.Place(s.otherwise)
		}
		if s.op != opLoop {
			l.Place(s.branch)
		}
	default:
		l.jump(in.op == opBrIf, l.scopes[innermost-int(in.arg)].branch)
	}
	if len(l.stack) > 0 {
		l.fail("values are left on the stack", in)
	}
}

func (l *lowering) jump(conditional bool, to amd64.Label) {
	if !conditional {
		l.JumpIf(amd64.Always, to)
	} else if v := l.pop(); v != constant(0) {
		l.JumpIf(l.condition(v), to)
	}
}

// jumpBack uses up fuel. Nothing else can end a loop that never calls the host.
func (l *lowering) jumpBack(conditional bool, to amd64.Label) {
	next := l.NewLabel()
	if conditional {
		l.JumpIf(l.condition(l.pop()).Not(), next)
	}
	l.Constant(amd64.Sub|amd64.Wide, amd64.Fuel(), 1)
	l.JumpIf(amd64.NotEqual, to)
	l.Unary(amd64.Call, amd64.Trap.Operand())
	l.Place(next)
}

// leave returns. A Go function that unwinds goes straight to the outermost one, so no other caller
// needs to look at a result.
func (l *lowering) leave() {
	switch {
	case l.self.results > len(l.stack): // after another return
	case l.self.convention != goFunction:
		if l.self.results > 0 {
			l.move(amd64.AX, l.pop(), amd64.Wide)
		}
		l.restore(l.saved)
		l.Return()
	case l.stack[0] == constant(0):
		l.Return()
	case l.stack[0] == constant(1):
		l.Unary(amd64.Jump, amd64.Unwind.Operand())
	default:
		l.fail("the result is not known", instruction{opReturn, 0})
	}
	l.stack = nil
}

func (l *lowering) call(in instruction) {
	switch index := int(in.arg); {
	case in.op == opCallIndirect:
		l.callGo(in)
	case index >= len(l.callees):
		l.fail("no such function", in)
	case l.callees[index].convention == goFunction:
		l.callGo(in)
	case l.callees[index].convention == imported:
		l.request(index, l.callees[index].signature)
	default:
		l.passArguments(l.callees[index].params)
		var below []amd64.Operand
		for i, v := range l.stack {
			if v.place == stackPlace(i) {
				below = append(below, v.place)
			}
		}
		l.save(below)
		l.CallFunction(index-len(l.Imports), 0)
		l.restore(below)
		l.takeResults(l.callees[index].results)
	}
}

func (l *lowering) callGo(in instruction) {
	if in.op == opCallIndirect {
		l.move(amd64.AX, l.pop(), 0)
	}
	pc := l.pop()
	var live []amd64.Operand
	switch l.self.convention {
	case helper: // the write barrier, when its buffer is full
		for i := range localSlots {
			live = append(live, localPlace(i))
		}
	case outermost:
		l.Binary(amd64.Address|amd64.Wide, amd64.CX, amd64.SP.Plus(-8))
		l.Binary(amd64.Store|amd64.Wide, amd64.CX, amd64.Outermost())
	}
	l.save(live)
	if in.op == opCallIndirect {
		l.move(registerPC, pc, 0)
		l.Constant(amd64.And, amd64.AX.Operand(), int32(len(l.Code.Table)-1))
		l.Binary(amd64.Load|amd64.Wide, amd64.CX, amd64.Table())
		l.Unary(amd64.Call, amd64.CX.Plus(0).With(amd64.AX, 3))
	} else {
		l.CallFunction(int(in.arg)-len(l.Imports), resumeCheck)
	}
	l.restore(live)
	if len(l.stack) > 0 || in.op == opCall && pc != constant(0) {
		l.fail("this is not how Go calls a function", in)
	}
	l.push(constant(0))
}

func (l *lowering) request(number int, s signature) {
	l.passArguments(s.params)
	l.Set(amd64.AX, int64(number))
	l.Unary(amd64.Call, amd64.Request.Operand())
	l.takeResults(s.results)
}

func (l *lowering) passArguments(n int) {
	for i := n - 1; i >= 0; i-- {
		l.write(amd64.Argument(i), l.pop())
	}
}

func (l *lowering) takeResults(n int) {
	if n > 0 {
		l.result(amd64.AX)
	}
}

func (l *lowering) save(places []amd64.Operand) {
	for _, p := range places {
		l.Unary(amd64.Push, p)
	}
}

func (l *lowering) restore(places []amd64.Operand) {
	for _, p := range slices.Backward(places) {
		l.Unary(amd64.Pop, p)
	}
}
