package amd64

import "unsafe"

// A Module is a whole program.
type Module struct {
	Functions []Function
	Start     int // the index of a function
	// Table has the functions for indirect calls, with -1 in the gaps. Its length is a power of two.
	Table []int
}

// A Function is machine code that can be loaded at any address.
type Function struct {
	Name  string
	code  []byte
	calls []reference
}

// A Routine is written in assembly language. It may change AX, CX, DX and the vector registers.
type Routine int

// Routines. Addresses are those in the program's memory.
const (
	// Request lets the host answer the request with the number in AX. The arguments are in [Argument], and
	// the result comes in AX.
	Request      Routine = iota
	Trap                 // ends the program with an error
	Unwind               // returns from the call whose return address is at the address in [Outermost]
	Copy                 // R10 bytes from R9 to R8, which may overlap; it changes these registers
	Clear                // R10 bytes at R8; it changes R8 to R10
	Divide               // AX by CX: the quotient is in AX, and the remainder in DX
	DivideSigned         // the same with signs

	// These three have their arguments in [Argument], and the result in AX. They change R8 to R10.

	CompareBytes // at two addresses, for a length: the difference of the first that differ, or 0
	EqualBytes   // the same, but 1 if none differ, or 0
	FindByte     // at an address, a byte, for a length: its address, or 0

	finish // is where the function Start returns to
	routines
)

// Sizes of the state.
const (
	Globals   = 8
	Arguments = 12
	Slots     = 256
)

// state lies before the memory. What is used most comes last, where offsets are short.
type state struct {
	hostStack, hostFrame, hostResult uintptr

	stack     uintptr    // of the program, while the host runs
	registers [11]uint64 // the same
	slots     [Slots]uint64
	arguments [Arguments]uint64
	routines  [routines]uintptr
	fuel      uint64
	outermost uintptr
	table     uintptr
	globals   [Globals]uint64
}

func field(offset uintptr, index int) Operand {
	return Base.Plus(int32(offset) + 8*int32(index) - int32(unsafe.Sizeof(state{})))
}

// Operand is for Call or Jump.
func (r Routine) Operand() Operand { return field(unsafe.Offsetof(state{}.routines), int(r)) }

// Global is a global variable.
func Global(i int) Operand { return field(unsafe.Offsetof(state{}.globals), i) }

// Argument is one of a request, or of any call that passes them in memory.
func Argument(i int) Operand { return field(unsafe.Offsetof(state{}.arguments), i) }

// Slot is for a value that has no register.
func Slot(i int) Operand { return field(unsafe.Offsetof(state{}.slots), i) }

// Fuel is how many more times the program may jump back before its next request. At 0 it must trap.
func Fuel() Operand { return field(unsafe.Offsetof(state{}.fuel), 0) }

// Outermost is for the routine Unwind.
func Outermost() Operand { return field(unsafe.Offsetof(state{}.outermost), 0) }

// Table has the address of an array with the addresses of [Module.Table].
func Table() Operand { return field(unsafe.Offsetof(state{}.table), 0) }
