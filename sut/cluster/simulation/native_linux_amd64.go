package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
	"github.com/unibus/unibus/sut/cluster/simulation/rewrite"
)

// native is the engine that runs a [rewrite.Translation].
type native struct {
	code    *amd64.Code
	memory  []byte
	imports []*hostFunc
}

func loadNative(wasm []byte) (engine, rewrite.Result, error) {
	t, err := rewrite.Translate(wasm, covered...)
	if err != nil {
		return nil, t.Result, err
	}
	e := &native{memory: t.Memory}
	for _, imported := range t.Imports {
		module, name, _ := strings.Cut(imported, ".")
		i := slices.IndexFunc(hostModules[module], func(h hostFunc) bool { return h.name == name })
		if i < 0 {
			return nil, t.Result, fmt.Errorf("the simulation has no function %s", imported)
		}
		e.imports = append(e.imports, &hostModules[module][i])
	}
	e.code, err = amd64.Link(t.Code)
	return e, t.Result, err
}

func (e *native) close(context.Context) error { return e.code.Close() }

type nativeProcess struct {
	*amd64.Instance
	imports []*hostFunc
}

func (e *native) instantiate() (process, *memory, error) {
	in, err := e.code.NewInstance()
	if err != nil {
		return nil, nil, err
	}
	mem := &memory{all: in.Memory}
	mem.use(uint64(len(e.memory)))
	copy(mem.bytes(), e.memory)
	return nativeProcess{in, e.imports}, mem, nil
}

func (p nativeProcess) resume(m *Machine) error {
	return p.Run(func(request int, args []uint64) {
		if request < len(p.imports) {
			args[0] = uint64(p.imports[request].serve(m, args))
		} else {
			rewrite.Calculate(request, args)
		}
	})
}

func (nativeProcess) grow(size uint64) bool { return size <= amd64.MaxMemory }

func (p nativeProcess) close() { _ = p.Close() } // the addresses are ours
