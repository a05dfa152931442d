package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// This file runs a simulated program, a WebAssembly module, as translated amd64 machine code. It is the fast
// alternative to the engine in portable.go, and gives identical runs. An engine holds a program's compiled code, and a
// process is one running copy of it.

// nativeEngine runs a program as amd64 machine code from [rewrite.Translate]. That code calls the simulator by making a
// numbered request: the first numbers are the imported functions, and the rest are floating-point instructions.
type nativeEngine struct {
	code    *amd64.Code
	memory  []byte      // the initial contents of the linear memory
	imports []*hostFunc // by request number
}

// loadNative compiles a WebAssembly module for the native engine. The error wraps [errors.ErrUnsupported] if the
// module or the CPU needs the portable engine instead.
func loadNative(wasm []byte) (engine, rewrite.Result, error) {
	translated, err := rewrite.Translate(wasm, coveredPrefixes...)
	if err != nil {
		return nil, translated.Result, err
	}
	e := &nativeEngine{memory: translated.Memory}
	for _, imported := range translated.Imports {
		module, name, _ := strings.Cut(imported, ".")
		i := slices.IndexFunc(hostModules[module], func(h hostFunc) bool { return h.name == name })
		if i < 0 {
			return nil, translated.Result, fmt.Errorf("the simulation has no function %s", imported)
		}
		e.imports = append(e.imports, &hostModules[module][i])
	}
	e.code, err = amd64.Link(translated.Code)
	return e, translated.Result, err
}

func (e *nativeEngine) close(context.Context) error { return e.code.Close() }

type nativeProcess struct {
	*amd64.Instance
	imports []*hostFunc
}

func (e *nativeEngine) instantiate() (process, *memory, error) {
	in, err := e.code.NewInstance()
	if err != nil {
		return nil, nil, err
	}
	mem := &memory{all: in.Memory}
	mem.use(uint64(len(e.memory))) // extends mem.bytes() to that size
	copy(mem.bytes(), e.memory)
	return nativeProcess{in, e.imports}, mem, nil
}

// resume runs the program until it pauses, and serves its requests meanwhile. A request's result replaces args[0].
func (p nativeProcess) resume(m *Machine) error {
	return p.Run(func(request int, args []uint64) {
		if request < len(p.imports) {
			args[0] = uint64(p.imports[request].serve(m, args))
		} else {
			rewrite.Calculate(request, args)
		}
	})
}

// grow only checks the limit, because the instance's whole address space is mapped from the start.
func (nativeProcess) grow(size uint64) bool { return size <= amd64.MaxMemory }

func (p nativeProcess) close() { _ = p.Close() } // unmaps our own mapping
