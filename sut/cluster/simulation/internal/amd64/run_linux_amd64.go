package amd64

import (
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"
)

// This file links and runs the machine code into which the simulation translates a WebAssembly program. The program
// runs on a native stack of its own, and leaves it only to make a host request, its equivalent of a system call.
// [Instance.Run] passes each request to the host, the simulator's Go code, and then resumes the program.

const (
	// stackSize is the size of the native stack. It cannot overflow, because each call takes at least as much space
	// from the simulated goroutine's stack, which is limited to 2 GB.
	stackSize = 4 << 30
	// MaxMemory is WebAssembly's limit on the size of the linear memory.
	MaxMemory = 4 << 30
	// addressableSize covers the furthest access that a program can make: a 32-bit address, plus a 32-bit length, plus
	// one 16-byte vector.
	addressableSize = 2*MaxMemory + 16

	// maxLoops is the [Fuel] that a program gets after each host request. It lasts for seconds.
	maxLoops = 1 << 29

	alignment = 16 // of each function's first instruction
	hugePage  = 2 << 20
	maxFrames = 30 // in a stack trace

	// Results of enter that are not request numbers.
	finished, trapped = -1, -2
)

// enter switches to the program's stack and resumes the program with result in AX. It returns the number of the
// program's next host request, or finished, or trapped.
func enter(memory *byte, result uint64) (request int)

// findRoutines stores the address of each [Routine] in into.
func findRoutines(into *[routines]uintptr)

// Code is a linked, executable module. Any number of instances can run it concurrently.
type Code struct {
	text   []byte
	starts []uintptr // the address of each function, in ascending order
	names  []string
	table  []uintptr // the code address of each entry in Module.Table
	start  uintptr   // the address of the entry point
}

// Link copies a module into executable memory and resolves its calls. It returns [errors.ErrUnsupported] if the
// CPU lacks the BMI1 or POPCNT instructions.
func Link(m Module) (*Code, error) {
	if !cpu.X86.HasBMI1 || !cpu.X86.HasPOPCNT {
		return nil, errors.ErrUnsupported
	}
	offsets, size := make([]int, len(m.Functions)), 0
	for i, f := range m.Functions {
		offsets[i] = size
		size += roundUp(len(f.code), alignment)
	}
	text, err := reserve(roundUp(size, hugePage))
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(text, unix.MADV_HUGEPAGE) // only an optimization
	c := &Code{text: text}
	for i, f := range m.Functions {
		code := text[offsets[i]:]
		copy(code, f.code)
		for _, call := range f.calls {
			call.resolve(code, offsets[call.target]-offsets[i])
		}
		c.starts = append(c.starts, address(&code[0]))
		c.names = append(c.names, f.Name)
	}
	var routine [routines]uintptr
	findRoutines(&routine)
	c.start = c.starts[m.Start]
	// An indirect call through an entry without a function must trap.
	c.table = slices.Repeat(routine[Trap:Trap+1], len(m.Table))
	for i, function := range m.Table {
		if function >= 0 {
			c.table[i] = c.starts[function]
		}
	}
	if err := unix.Mprotect(text, unix.PROT_READ|unix.PROT_EXEC); err != nil {
		return nil, errors.Join(fmt.Errorf("make machine code executable: %w", err), c.Close())
	}
	return c, nil
}

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }

func address[T byte | uintptr](p *T) uintptr { return uintptr(unsafe.Pointer(p)) }

// reserve maps size bytes of address space. Only the pages that are touched use physical memory.
func reserve(size int) ([]byte, error) {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("reserve %d MiB of address space: %w", size>>20, err)
	}
	return b, nil
}

// Close unmaps the code. No instance may run afterwards.
func (c *Code) Close() error { return unix.Munmap(c.text) }

// An Instance holds the linear memory and the native stack of one running copy of a program.
type Instance struct {
	Memory []byte // MaxMemory bytes

	code    *Code
	mapping []byte
	state   *state
	stack   []uintptr
}

// NewInstance returns an instance whose memory is zeroed.
func (c *Code) NewInstance() (*Instance, error) {
	// One mapping holds, in ascending order, the native stack, the state and the linear memory. Generated code can
	// then address the state at negative offsets from the memory's base.
	mapping, err := reserve(stackSize + addressableSize)
	if err != nil {
		return nil, err
	}
	const stateAt = stackSize - unsafe.Sizeof(state{})
	in := &Instance{
		Memory:  mapping[stackSize:][:MaxMemory],
		code:    c,
		mapping: mapping,
		state:   (*state)(unsafe.Pointer(&mapping[stateAt])),
		stack:   unsafe.Slice((*uintptr)(unsafe.Pointer(&mapping[0])), stateAt/8),
	}
	_ = unix.Madvise(in.Memory, unix.MADV_HUGEPAGE) // only an optimization
	findRoutines(&in.state.routines)
	in.state.table = address(&c.table[0])
	return in, nil
}

// Close frees the memory.
func (in *Instance) Close() error { return unix.Munmap(in.mapping) }

// Run calls the module's entry point, and returns when the entry point does. For each request, host must store its
// result in arguments[0], or panic to end the program. After a trap or a panic, the error includes the program's
// stack trace.
func (in *Instance) Run(host func(request int, arguments []uint64)) (err error) {
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("%v\nwasm stack trace:%s", why, in.stackTrace())
		}
	}()
	// enter ends with a RET on the program's stack. Prepare the stack so that this RET jumps to the entry point, and
	// the entry point returns to the finish routine.
	s, top := in.state, in.stack[len(in.stack)-2:]
	top[0] = in.code.start
	top[1] = s.routines[finish]
	s.stack = address(&top[0])
	for {
		s.fuel = maxLoops
		switch request := enter(&in.Memory[0], s.arguments[0]); request {
		case finished:
			return nil
		case trapped:
			if s.fuel == 0 {
				panic("[FTL] the program seems to be in an endless loop")
			}
			panic("wasm error: unreachable")
		default:
			host(request, s.arguments[:])
		}
	}
}

// stackTrace returns the names of the innermost functions on the program's stack, one per line. It takes every
// stack word that points into the code for a return address.
func (in *Instance) stackTrace() (lines string) {
	used := in.stack[(in.state.stack-address(&in.stack[0]))/8:]
	for _, word := range used[:min(len(used), maxFrames)] {
		// The subtraction wraps around for a word below the code, so one comparison checks both bounds.
		if word-address(&in.code.text[0]) < uintptr(len(in.code.text)) {
			next, _ := slices.BinarySearch(in.code.starts, word)
			lines += "\n\t" + in.code.names[max(0, next-1)]
		}
	}
	return lines
}
