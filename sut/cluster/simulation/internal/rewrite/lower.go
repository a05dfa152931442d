package rewrite

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// This file compiles ("lowers") one WebAssembly function to amd64 in a single pass.
//
// Registers are assigned statically. The first local variables and the bottom of the WebAssembly operand stack
// live in registers, and the rest in spill slots. The slots belong to the instance, not to a stack frame. That is
// safe because Go code keeps nothing in WebAssembly locals across a call to another Go function: see [convention].
//
// Go's WebAssembly port switches goroutines by returning 1 from every function on the stack, which is called
// unwinding. It later resumes a function by calling it with the position to continue at, localPC. Here, unwinding
// is a single jump that resets the native stack pointer, and a direct call skips the test of localPC.
//
// Each function has one of four conventions. A goFunction is compiled Go code, and behaves as above. A helperFunction
// is a runtime function with ordinary parameters, and must preserve its caller's locals. An outermostFunction is the
// entry point or the loop that resumes goroutines, and unwinding stops there. An importedFunction is implemented by the
// host, the simulator.
//
// The input is a function as a list of basic blocks, in which opGoto and opGotoIf jump to a block index. The operand
// stack exists only at compile time (see values.go): each value on it is a constant, a register or slot, or a condition
// in the CPU flags.

// Fixed register assignments. AX and CX are scratch registers within one WebAssembly instruction.
const (
	registerPC = amd64.DX  // holds localPC on function entry and before a call; otherwise a scratch register
	registerSP = amd64.R14 // holds both globalSP and localSP, the goroutine's stack pointer
)

var (
	// localRegisters hold the first local variables, which Go's compiler uses most. The other locals are in slots.
	localRegisters = []amd64.Register{amd64.BX, amd64.BP, amd64.SI, amd64.DI, amd64.R11, amd64.R12, amd64.R13}
	// stackRegisters hold the bottom values of the WebAssembly operand stack.
	stackRegisters = []amd64.Register{amd64.R8, amd64.R9, amd64.R10}
)

const (
	// localSlots is the number of spill slots reserved for local variables. The operand stack uses the rest.
	localSlots = 48
	// resumeCheckSize is the size in bytes of the test of localPC and the jump that start every Go function. Direct
	// calls skip them.
	resumeCheckSize = 8
)

// A funcCompiler holds the state for compiling one function. Label i marks the start of basic block i.
type funcCompiler struct {
	amd64.Assembler
	*translator
	self   callee          // the function being compiled
	locals []value         // where each local variable lives
	saved  []amd64.Operand // the registers that a helper function must preserve for its caller
	stack  []value         // the operand stack
	scopes []scope         // the enclosing scopes, innermost last
	block  int             // the index of the current basic block
	rest   code            // the current block's remaining instructions
	err    error
}

// A scope is an open WebAssembly block, loop or if. branch is the target of a br instruction, and otherwise is
// where an if continues when its condition is false.
type scope struct {
	op                opcode
	branch, otherwise amd64.Label
}

// lower compiles f to machine code.
func (t *translator) lower(f *function, self callee) (amd64.Function, error) {
	l := &funcCompiler{translator: t, self: self}
	var resumes []int // the blocks at which a goroutine can enter or resume the function
	for i, b := range f.blocks {
		l.NewLabel() // label i
		if b.resumes || i == 0 {
			resumes = append(resumes, i)
		}
	}
	l.placeLocals(f)
	resume := l.NewLabel()
	l.emitPrologue(resume)
	for i, b := range f.blocks {
		l.BindLabel(amd64.Label(i))
		l.block = i
		for l.rest = b.code; len(l.rest) > 0 && l.err == nil; {
			in := l.rest[0]
			l.rest = l.rest[1:]
			l.instruction(in)
		}
	}
	l.BindLabel(resume)
	l.dispatch(f, resumes)
	return l.Finish(), l.err
}

// emitPrologue emits the start of the function. A Go function jumps to resume if localPC is not 0, which must take
// exactly resumeCheckSize bytes. A helper saves the registers that it uses, and loads its parameters into the first of
// them.
func (l *funcCompiler) emitPrologue(resume amd64.Label) {
	if l.self.convention == goFunction {
		l.Binary(amd64.Test, registerPC, registerPC.Operand())
		l.JumpIf(amd64.NotEqual, resume)
	}
	for i, op := range l.saved { // empty unless the function is a helper
		l.Unary(amd64.Push, op)
		if i < l.self.params {
			l.Binary(amd64.Load|amd64.Wide, op.Register, amd64.Argument(i))
		}
	}
}

// fail records that an instruction cannot be compiled, unless an error is already recorded.
func (l *funcCompiler) fail(what string, in instruction) {
	if l.err == nil {
		l.err = fmt.Errorf("instruction %#x %d: %s", in.op, in.arg, what)
	}
}

// placeLocals assigns a register or slot to each parameter, and to each local variable that the function sets. A
// local that is never set is the constant 0.
func (l *funcCompiler) placeLocals(f *function) {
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
			l.locals[i] = placedValue(registerPC.Operand())
		case l.self.convention == goFunction && i == localSP:
			l.locals[i] = placedValue(registerSP.Operand())
		case isSet[i] || i < l.self.params:
			l.locals[i] = placedValue(localPlace(placed))
			placed++
			if l.self.convention == helperFunction {
				l.saved = append(l.saved, l.locals[i].place)
			}
		}
	}
	if placed > localSlots || len(l.saved) > len(localRegisters) {
		l.err = fmt.Errorf("the function has too many local variables (%d)", placed)
	}
}

// localPlace returns the register or slot for the i-th placed local variable.
func localPlace(i int) amd64.Operand {
	if i < len(localRegisters) {
		return localRegisters[i].Operand()
	}
	return amd64.Slot(i - len(localRegisters))
}

// dispatch emits a binary search over blocks that jumps to the block that registerPC selects. A block's pc is the
// lowest localPC that selects it.
func (l *funcCompiler) dispatch(f *function, blocks []int) {
	for len(blocks) > 1 {
		half := len(blocks) / 2
		upper := amd64.Label(blocks[half])
		if len(blocks) > 2 { // the upper half needs further comparisons; a single block is jumped to directly
			upper = l.NewLabel()
		}
		l.Immediate(amd64.Compare, registerPC.Operand(), int32(f.blocks[blocks[half]].pc))
		l.JumpIf(amd64.NotBelow, upper)
		l.dispatch(f, blocks[:half])
		if len(blocks) == 2 {
			return
		}
		l.BindLabel(upper)
		blocks = blocks[half:]
	}
	l.JumpIf(amd64.Always, amd64.Label(blocks[0]))
}

// instruction compiles one WebAssembly instruction.
func (l *funcCompiler) instruction(in instruction) {
	// Other instructions may overwrite the CPU flags, so first move a pending condition out of them.
	if !slices.Contains(flagConsumers, in.op) {
		l.saveFlags()
	}
	switch op := in.op; {
	case op == opNop:
	case op == opDrop:
		l.pop()
	case op >= opLocalGet && op <= opGlobalSet:
		l.variable(in)
	case op >= opI32Const && op <= opF64Const:
		l.push(constantValue(in.arg))
	case op.isLoad():
		l.load(in)
	case op.isStore():
		l.store(in)
	case op == opMemoryCopy, op == opMemoryFill:
		l.copyOrClear(in)
	case op == opCall, op == opCallIndirect:
		l.call(in)
	case op == opReturn:
		l.emitReturn()
	case op == opUnreachable:
		l.Unary(amd64.Call, amd64.Trap.Operand())
		l.stack = nil
	case op <= opBrIf, op.isGoto(): // the opcodes up to br_if are block, loop, if, else, end and br
		l.control(in)
	default:
		l.compileNumeric(in)
	}
}

// variable compiles a get, set or tee of a local or global variable.
func (l *funcCompiler) variable(in instruction) {
	isLocal := in.op == opLocalGet || in.op == opLocalSet || in.op == opLocalTee
	var v value
	switch {
	case isLocal && in.arg < int64(len(l.locals)):
		v = l.locals[in.arg]
	case isLocal || in.arg >= amd64.NumGlobals:
		l.fail("no such variable", in)
	case in.arg == globalSP:
		v = placedValue(registerSP.Operand())
	default:
		v = placedValue(amd64.Global(int(in.arg)))
	}
	// A tee does both: it assigns the value, and leaves it on the stack.
	if in.op != opLocalGet && in.op != opGlobalGet {
		l.assign(v.place, l.pop())
	}
	if in.op != opLocalSet && in.op != opGlobalSet {
		l.push(v)
	}
}

// control compiles a jump, or the start or end of a scope. The operand stack must be empty afterwards, because the
// code at a label cannot know where each predecessor left its values.
func (l *funcCompiler) control(in instruction) {
	innermost := len(l.scopes) - 1
	switch {
	case in.op.opens():
		s := scope{op: in.op, branch: l.NewLabel(), otherwise: l.NewLabel()}
		l.scopes = append(l.scopes, s)
		switch in.op {
		case opIf:
			l.JumpIf(l.condition(l.pop()).Not(), s.otherwise)
		case opLoop:
			l.BindLabel(s.branch)
		}
	case in.op.isGoto() && int(in.arg) <= l.block: // a loop
		l.jumpBack(in.op == opGotoIf, amd64.Label(in.arg))
	case in.op.isGoto():
		l.jump(in.op == opGotoIf, amd64.Label(in.arg))
	case in.arg > int64(innermost):
		l.fail("no such label", in)
	case in.op == opElse:
		l.JumpIf(amd64.Always, l.scopes[innermost].branch)
		l.BindLabel(l.scopes[innermost].otherwise)
		l.scopes[innermost].op = opElse
	case in.op == opEnd:
		s := l.scopes[innermost]
		l.scopes = l.scopes[:innermost]
		if s.op == opIf {
			l.BindLabel(s.otherwise)
		}
		if s.op != opLoop {
			l.BindLabel(s.branch)
		}
	default:
		l.jump(in.op == opBrIf, l.scopes[innermost-int(in.arg)].branch)
	}
	if len(l.stack) > 0 {
		l.fail("values are left on the stack", in)
	}
}

func (l *funcCompiler) jump(conditional bool, to amd64.Label) {
	if !conditional {
		l.JumpIf(amd64.Always, to)
	} else if v := l.pop(); v != constantValue(0) {
		l.JumpIf(l.condition(v), to)
	}
}

// jumpBack emits a backward jump that consumes one unit of [amd64.Fuel], and traps when none is left. Nothing else
// could interrupt a loop that never calls the host.
func (l *funcCompiler) jumpBack(conditional bool, to amd64.Label) {
	next := l.NewLabel()
	if conditional {
		l.JumpIf(l.condition(l.pop()).Not(), next)
	}
	l.Immediate(amd64.Sub|amd64.Wide, amd64.Fuel(), 1)
	l.JumpIf(amd64.NotEqual, to)
	l.Unary(amd64.Call, amd64.Trap.Operand())
	l.BindLabel(next)
}

// emitReturn compiles a return. A Go function that unwinds jumps straight back to the outermost function, so the
// callers in between never need to test a result.
func (l *funcCompiler) emitReturn() {
	switch {
	case l.self.results > len(l.stack): // unreachable code after another return
	case l.self.convention != goFunction:
		if l.self.results > 0 {
			l.move(amd64.AX, l.pop(), amd64.Wide)
		}
		l.restore(l.saved)
		l.Return()
	case l.stack[0] == constantValue(0):
		l.Return()
	case l.stack[0] == constantValue(1): // the goroutine unwinds
		l.Unary(amd64.Jump, amd64.Unwind.Operand())
	default:
		l.fail("a Go function must return the constant 0 or 1", instruction{opReturn, 0})
	}
	l.stack = nil
}

// call compiles a call according to the callee's convention.
func (l *funcCompiler) call(in instruction) {
	switch index := int(in.arg); {
	case in.op == opCallIndirect:
		l.callGo(in)
	case index >= len(l.callees):
		l.fail("no such function", in)
	case l.callees[index].convention == goFunction:
		l.callGo(in)
	case l.callees[index].convention == importedFunction: // a host function
		l.emitHostRequest(index, l.callees[index].signature)
	default:
		l.callHelper(index)
	}
}

// callHelper compiles a call to a function with ordinary WebAssembly parameters and results.
func (l *funcCompiler) callHelper(index int) {
	l.passArguments(l.callees[index].params)
	// The callee uses the same operand stack registers and slots, so save the ones that hold a value.
	var live []amd64.Operand
	for i, v := range l.stack {
		if v.place == stackPlace(i) {
			live = append(live, v.place)
		}
	}
	l.save(live)
	// Imports come first in the function index space, but have no code. Only Go functions have a resume check to skip.
	l.CallFunction(index-len(l.Imports), 0)
	l.restore(live)
	l.takeResults(l.callees[index].results)
}

// callGo compiles a direct or indirect call to a Go function.
func (l *funcCompiler) callGo(in instruction) {
	if in.op == opCallIndirect {
		l.move(amd64.AX, l.pop(), size32) // the table index
	}
	pc := l.pop() // the callee's localPC; a direct call must pass 0
	var live []amd64.Operand
	switch l.self.convention {
	case helperFunction: // the write barrier calls Go code when its buffer is full, and must preserve its caller's locals
		for i := range localSlots {
			live = append(live, localPlace(i))
		}
	case outermostFunction: // unwinding stops here, so record where this call's return address will be, for amd64.Unwind
		l.Binary(amd64.LoadAddress|amd64.Wide, amd64.CX, amd64.SP.MemoryAt(-8))
		l.Binary(amd64.Store|amd64.Wide, amd64.CX, amd64.OutermostSP())
	}
	l.save(live)
	if in.op == opCallIndirect {
		l.move(registerPC, pc, size32)
		// Masking keeps the index within the table.
		l.Immediate(amd64.And, amd64.AX.Operand(), int32(len(l.Code.Table)-1))
		l.Binary(amd64.Load|amd64.Wide, amd64.CX, amd64.Table())
		l.Unary(amd64.Call, amd64.CX.MemoryAt(0).WithIndex(amd64.AX, 3)) // entries have 1<<3 bytes
	} else {
		l.CallFunction(int(in.arg)-len(l.Imports), resumeCheckSize)
	}
	l.restore(live)
	if len(l.stack) > 0 || in.op == opCall && pc != constantValue(0) {
		l.fail("this is not how Go calls a function", in)
	}
	l.push(constantValue(0)) // a callee that returns here did not unwind
}

// emitHostRequest emits a host request with the given number.
func (l *funcCompiler) emitHostRequest(number int, s signature) {
	l.passArguments(s.params)
	l.Set(amd64.AX, int64(number))
	l.Unary(amd64.Call, amd64.Request.Operand())
	l.takeResults(s.results)
}

// passArguments pops n values into the argument area.
func (l *funcCompiler) passArguments(n int) {
	for i := n - 1; i >= 0; i-- {
		l.write(amd64.Argument(i), l.pop())
	}
}

// takeResults pushes the result in AX, if the callee has one.
func (l *funcCompiler) takeResults(n int) {
	if n > 0 {
		l.pushResult(amd64.AX)
	}
}

func (l *funcCompiler) save(places []amd64.Operand) {
	for _, p := range places {
		l.Unary(amd64.Push, p)
	}
}

func (l *funcCompiler) restore(places []amd64.Operand) {
	for _, p := range slices.Backward(places) {
		l.Unary(amd64.Pop, p)
	}
}
