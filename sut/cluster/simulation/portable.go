package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// This file runs a simulated program, a WebAssembly module, on any host. It is the fallback for the faster native
// engine, and gives identical runs. An engine holds a program's compiled code, and a process is one running copy of
// it.

// portableEngine runs a program with the wazero WebAssembly runtime, which works on any host.
type portableEngine struct {
	rt       wazero.Runtime
	compiled wazero.CompiledModule
}

// loadPortable rewrites a WebAssembly module for speed and coverage, and compiles it with wazero. cache is a
// directory for the compiled code, or "" for none.
func loadPortable(ctx context.Context, wasm []byte, cache string) (engine, rewrite.Result, error) {
	rewritten, err := rewrite.Module(wasm, coveredPrefixes...)
	if err != nil {
		return nil, rewritten, err
	}
	e, err := compilePortable(ctx, rewritten.Wasm, cache)
	return e, rewritten, err
}

func compilePortable(ctx context.Context, wasm []byte, cache string) (engine, error) {
	const workers = 2
	cfg := wazero.NewRuntimeConfig().WithDebugInfoEnabled(false)
	if cache != "" {
		c, err := wazero.NewCompilationCacheWithDir(cache)
		if err != nil {
			return nil, fmt.Errorf("open the cache of machine code: %w", err)
		}
		lock, err := proc.WaitForLock(ctx, cache+".lock") // one process compiles, and the others reuse its result
		if err != nil {
			return nil, err
		}
		defer func() { _ = lock.Close() }() // nothing was written
		cfg = cfg.WithCompilationCache(c)
	}
	e := &portableEngine{rt: wazero.NewRuntimeWithConfig(ctx, cfg)}
	err := e.defineImports(ctx)
	if err == nil {
		e.compiled, err = e.rt.CompileModule(experimental.WithCompilationWorkers(ctx, workers), wasm)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("compile the module: %w", err), e.close(ctx))
	}
	return e, nil
}

// machineKey is the context key for the *Machine whose program is calling a host function.
type machineKey struct{}

// voidHostFuncs names the host functions that have no result.
var voidHostFuncs = []string{"proc_exit", "addrs"}

// defineImports registers the simulation's host functions with wazero.
func (e *portableEngine) defineImports(ctx context.Context) error {
	for module, funcs := range hostModules {
		b := e.rt.NewHostModuleBuilder(module)
		for _, h := range funcs {
			var params, results []api.ValueType
			for _, p := range h.params { // one letter for each parameter
				params = append(params, map[rune]api.ValueType{'i': api.ValueTypeI32, 'l': api.ValueTypeI64}[p])
			}
			if !slices.Contains(voidHostFuncs, h.name) {
				results = []api.ValueType{api.ValueTypeI32}
			}
			// wazero passes the parameters in stack, and takes the result from stack[0].
			serve := func(ctx context.Context, _ api.Module, stack []uint64) {
				stack[0] = uint64(h.serve(ctx.Value(machineKey{}).(*Machine), stack))
			}
			b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(serve), params, results).Export(h.name)
		}
		if _, err := b.Instantiate(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (e *portableEngine) close(ctx context.Context) error { return e.rt.Close(ctx) }

type portableProcess struct {
	mod   api.Module
	start api.Function
	mem   *memory
}

func (e *portableEngine) instantiate() (_ process, _ *memory, err error) {
	p := &portableProcess{}
	allocate := func(_, limit uint64) experimental.LinearMemory {
		p.mem = newMemory(limit)
		return p.mem
	}
	ctx := experimental.WithMemoryAllocator(context.Background(), experimental.MemoryAllocatorFunc(allocate))
	// The empty name allows several instances of the module. No start function runs here, because resume calls it.
	p.mod, err = e.rt.InstantiateModule(ctx, e.compiled, wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		return nil, nil, err
	}
	p.mem.use(p.mem.size) // the program starts with all of the initial memory in use
	p.start = p.mod.ExportedFunction("_start")
	return p, p.mem, nil
}

// resume runs the program until it pauses. Every resumption enters the module through _start.
func (p *portableProcess) resume(m *Machine) error {
	return p.start.CallWithStack(context.WithValue(context.Background(), machineKey{}, m), nil)
}

func (p *portableProcess) grow(size uint64) bool {
	const wasmPage = 64 << 10
	if size <= p.mem.size {
		return true
	}
	_, ok := p.mod.Memory().Grow(uint32((size - p.mem.size) / wasmPage))
	return ok
}

func (p *portableProcess) close() { _ = p.mod.Close(context.Background()) } // only frees memory
