package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/unibus/unibus/sut/cluster/simulation/rewrite"
	"github.com/unibus/unibus/sut/flock"
)

// portable is the engine for any host: wazero.
type portable struct {
	rt       wazero.Runtime
	compiled wazero.CompiledModule
}

func loadPortable(ctx context.Context, wasm []byte, cache string) (engine, rewrite.Result, error) {
	rewritten, err := rewrite.Module(wasm, covered...)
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
		lock, err := flock.Wait(ctx, cache+".lock") // of several processes, one compiles
		if err != nil {
			return nil, err
		}
		defer func() { _ = lock.Close() }() // nothing was written
		cfg = cfg.WithCompilationCache(c)
	}
	e := &portable{rt: wazero.NewRuntimeWithConfig(ctx, cfg)}
	err := e.defineImports(ctx)
	if err == nil {
		e.compiled, err = e.rt.CompileModule(experimental.WithCompilationWorkers(ctx, workers), wasm)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("compile the module: %w", err), e.close(ctx))
	}
	return e, nil
}

type machineKey struct{}

// withoutResult are the host functions that return nothing.
var withoutResult = []string{"proc_exit", "addrs"}

func (e *portable) defineImports(ctx context.Context) error {
	for module, funcs := range hostModules {
		b := e.rt.NewHostModuleBuilder(module)
		for _, h := range funcs {
			var params, results []api.ValueType
			for _, p := range h.params {
				params = append(params, map[rune]api.ValueType{'i': api.ValueTypeI32, 'l': api.ValueTypeI64}[p])
			}
			if !slices.Contains(withoutResult, h.name) {
				results = []api.ValueType{api.ValueTypeI32}
			}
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

func (e *portable) close(ctx context.Context) error { return e.rt.Close(ctx) }

type portableProcess struct {
	mod   api.Module
	start api.Function
	mem   *memory
}

func (e *portable) instantiate() (_ process, _ *memory, err error) {
	p := &portableProcess{}
	allocate := func(_, limit uint64) experimental.LinearMemory {
		p.mem = newMemory(limit)
		return p.mem
	}
	ctx := experimental.WithMemoryAllocator(context.Background(), experimental.MemoryAllocatorFunc(allocate))
	p.mod, err = e.rt.InstantiateModule(ctx, e.compiled, wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		return nil, nil, err
	}
	p.mem.use(p.mem.size)
	p.start = p.mod.ExportedFunction("_start")
	return p, p.mem, nil
}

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
