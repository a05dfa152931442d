package amd64

import (
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"
)

const (
	// stackSize cannot be used up: each call takes as much from the stack of a goroutine, whose limit is 2 GB.
	stackSize = 4 << 30
	// MaxMemory is the limit of WebAssembly.
	MaxMemory = 4 << 30
	// reach is how far an address, a length and one more vector lead together.
	reach = 2*MaxMemory + 16

	// maxLoops is the [Fuel] between two requests. It lasts for seconds.
	maxLoops = 1 << 29

	alignment = 16 // of functions
	hugePage  = 2 << 20
	maxFrames = 30 // in an error

	// Results of enter that are no requests.
	finished, trapped = -1, -2
)

// enter continues the program with a value in AX, until it has a request.
func enter(memory *byte, result uint64) (request int)

// findRoutines stores their addresses.
func findRoutines(into *[routines]uintptr)

// Code is a module that can run, in any number of instances at the same time.
type Code struct {
	text   []byte
	starts []uintptr // of the functions
	names  []string
	table  []uintptr
	start  uintptr
}

// Link loads a module. The error is [errors.ErrUnsupported] on a processor from before 2013.
func Link(m Module) (*Code, error) {
	if !cpu.X86.HasBMI1 || !cpu.X86.HasPOPCNT {
		return nil, errors.ErrUnsupported
	}
	offsets, size := make([]int, len(m.Functions)), 0
	for i, f := range m.Functions {
		offsets[i], size = size, size+roundUp(len(f.code), alignment)
	}
	text, err := reserve(roundUp(size, hugePage))
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(text, unix.MADV_HUGEPAGE) // only faster
	c := &Code{text: text}
	for i, f := range m.Functions {
		code := text[offsets[i]:]
		copy(code, f.code)
		for _, call := range f.calls {
			call.resolve(code, offsets[call.target]-offsets[i])
		}
		c.starts, c.names = append(c.starts, address(&code[0])), append(c.names, f.Name)
	}
	var routine [routines]uintptr
	findRoutines(&routine)
	c.start, c.table = c.starts[m.Start], slices.Repeat(routine[Trap:Trap+1], len(m.Table))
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

// reserve takes addresses. Only pages that are used take memory.
func reserve(size int) ([]byte, error) {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("reserve %d MiB of addresses: %w", size>>20, err)
	}
	return b, nil
}

// Close frees the code. No instance may run any more.
func (c *Code) Close() error { return unix.Munmap(c.text) }

// An Instance has the memory and the stack of a program.
type Instance struct {
	Memory []byte // MaxMemory bytes

	code  *Code
	all   []byte
	state *state
	stack []uintptr
}

// NewInstance returns one whose memory has only zeros.
func (c *Code) NewInstance() (*Instance, error) {
	all, err := reserve(stackSize + reach)
	if err != nil {
		return nil, err
	}
	const stateAt = stackSize - unsafe.Sizeof(state{})
	in := &Instance{Memory: all[stackSize:][:MaxMemory], code: c, all: all,
		state: (*state)(unsafe.Pointer(&all[stateAt])), stack: unsafe.Slice((*uintptr)(unsafe.Pointer(&all[0])), stateAt/8)}
	_ = unix.Madvise(in.Memory, unix.MADV_HUGEPAGE) // only faster
	findRoutines(&in.state.routines)
	in.state.table = address(&c.table[0])
	return in, nil
}

// Close frees the memory.
func (in *Instance) Close() error { return unix.Munmap(in.all) }

// Run calls the function Start. host answers each request in the first of its arguments, or panics to end
// the program. The error has the functions that were running.
func (in *Instance) Run(host func(request int, arguments []uint64)) (err error) {
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("%v\nwasm stack trace:%s", why, in.frames())
		}
	}()
	s, top := in.state, in.stack[len(in.stack)-2:]
	top[0], top[1], s.stack = in.code.start, s.routines[finish], address(&top[0])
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

// frames names the functions that the innermost return addresses lead to.
func (in *Instance) frames() (lines string) {
	used := in.stack[(in.state.stack-address(&in.stack[0]))/8:]
	for _, word := range used[:min(len(used), maxFrames)] {
		if word-address(&in.code.text[0]) < uintptr(len(in.code.text)) {
			next, _ := slices.BinarySearch(in.code.starts, word)
			lines += "\n\t" + in.code.names[max(0, next-1)]
		}
	}
	return lines
}
