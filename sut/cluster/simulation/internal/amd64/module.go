package amd64

import "unsafe"

// This file defines what the machine code generated for a WebAssembly program can rely on at run time: the routines
// that it may call, and the state that it may address. An [Operand] is the operand of an x86-64 instruction. The host
// is the simulator's Go code, which serves the program's requests as a kernel serves system calls.

// A Module is a whole program.
type Module struct {
	Functions []Function
	Start     int // the index of the entry point in Functions
	// Table maps the operand of an indirect call to an index in Functions, or to -1 if the call must trap. Its length
	// is a power of two, so that generated code can mask the operand instead of checking it.
	Table []int
}

// A Function is machine code that can be loaded at any address.
type Function struct {
	Name  string
	code  []byte
	calls []relocation
}

// A Routine is a helper that generated code calls, implemented in run_linux_amd64.s. Every routine may clobber AX,
// CX, DX and the vector registers.
type Routine int

// Routines. Their address arguments are offsets into the program's linear memory.
const (
	// Request suspends the program and has the host serve the request whose number is in AX. The arguments are in
	// [Argument], and the result is returned in AX.
	Request      Routine = iota
	Trap                 // ends the program with an error
	Unwind               // resets the stack pointer to [OutermostSP] and returns, which skips all frames in between
	Copy                 // copies R10 bytes from R9 to R8; the ranges may overlap; clobbers R8 to R10
	Clear                // zeroes R10 bytes at R8; clobbers R8 to R10
	Divide               // divides AX by CX, unsigned; returns the quotient in AX and the remainder in DX
	DivideSigned         // like Divide, for signed numbers

	// The next three routines take their arguments in [Argument], return their result in AX, and clobber R8 to R10.

	CompareBytes // (a, b, length): the difference between the first bytes that differ, or 0
	EqualBytes   // (a, b, length): 1 if all bytes are equal, or 0
	FindByte     // (address, byte, length): the address of the byte's first occurrence, or 0

	finish   // the return address of the entry point
	routines // the number of routines
)

// The number of operands available from [Global], [Argument] and [Slot].
const (
	NumGlobals   = 8
	NumArguments = 12
	NumSlots     = 256
)

// state is an instance's data outside its linear memory. It lies directly below the memory, so generated code
// addresses it at negative offsets from MemoryBase. The most used fields come last, where the offset fits in one byte.
// run_linux_amd64.s refers to the fields by name.
type state struct {
	// While the program runs: the host's SP and BP, and the address at which enter returns its result.
	hostStack, hostFrame, hostResult uintptr

	stack     uintptr    // the program's stack pointer, saved while the host runs
	registers [11]uint64 // the program's registers, saved while the host runs
	slots     [NumSlots]uint64
	arguments [NumArguments]uint64
	routines  [routines]uintptr
	fuel      uint64
	outermost uintptr
	table     uintptr
	globals   [NumGlobals]uint64
}

// stateField returns the operand for the index-th 8-byte word of the state field at offset.
func stateField(offset uintptr, index int) Operand {
	return MemoryBase.MemoryAt(int32(offset) + 8*int32(index) - int32(unsafe.Sizeof(state{})))
}

// Operand returns the operand that holds the routine's address, for Call or Jump.
func (r Routine) Operand() Operand { return stateField(unsafe.Offsetof(state{}.routines), int(r)) }

// Global returns the operand for the i-th WebAssembly global.
func Global(i int) Operand { return stateField(unsafe.Offsetof(state{}.globals), i) }

// Argument returns the operand for the i-th argument of a host request, or of another call that passes its
// arguments in memory.
func Argument(i int) Operand { return stateField(unsafe.Offsetof(state{}.arguments), i) }

// Slot returns the operand for the i-th spill slot, which holds a value that has no register.
func Slot(i int) Operand { return stateField(unsafe.Offsetof(state{}.slots), i) }

// Fuel returns the operand that counts how many more backward jumps the program may make before its next host
// request. Generated code must trap when the count reaches 0, which ends an infinite loop.
func Fuel() Operand { return stateField(unsafe.Offsetof(state{}.fuel), 0) }

// OutermostSP returns the operand that holds the stack pointer that [Unwind] restores.
func OutermostSP() Operand { return stateField(unsafe.Offsetof(state{}.outermost), 0) }

// Table returns the operand that points to an array with the code address of each entry in [Module.Table].
func Table() Operand { return stateField(unsafe.Offsetof(state{}.table), 0) }
