package simulation

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/unibus/unibus/sut/cluster/simulation/rewrite"
	"github.com/unibus/unibus/sut/flock"
)

// A Program is a compiled module. Any number of machines and worlds can run it at the same time.
type Program struct {
	// Functions names the function of each bit of [Machine.Coverage].
	Functions []string

	rt       wazero.Runtime
	compiled wazero.CompiledModule
	wasm     []byte
	layout   rewrite.Layout
	fresh    *image // a memory in which nothing has run yet

	mu   sync.Mutex
	idle []*instance
}

// An instance is a module with a memory. A paused program has all its state in its memory, so an
// instance can run one program after another.
type instance struct {
	mod    api.Module
	start  api.Function
	mem    *memory
	layout *rewrite.Layout
	call   call // the present host call; to allocate each one is slow
}

// covered begins the names of the functions whose coverage is recorded.
var covered = []string{"main.", "github.com/nats-io/nats-server/v2/", "github.com/unibus/unibus/sut/"}

// maxIdleMemory is the size from which an instance is not reused: its memory cannot shrink.
const maxIdleMemory = 1 << 30

// LoadFile loads a module that package program has made for program.Simulated. It keeps the
// machine code beside the file: the first time takes about 10 s, later ones less than 1 s.
func LoadFile(ctx context.Context, path string) (*Program, error) {
	wasm, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("load a program for the simulation: %w", err)
	}
	cache := filepath.Join(filepath.Dir(path), "machine-code")
	lock, err := flock.Wait(ctx, cache+".lock") // of several processes, one compiles
	if err != nil {
		return nil, fmt.Errorf("load a program for the simulation: %w", err)
	}
	defer func() { _ = lock.Close() }() // nothing was written
	return Load(ctx, wasm, cache)
}

// Load compiles a wasip1 module that was built with package overlay. The directory cache keeps the
// machine code; "" keeps none.
func Load(ctx context.Context, wasm []byte, cache string) (*Program, error) {
	rewritten, err := rewrite.Module(wasm, covered...)
	if err != nil {
		return nil, fmt.Errorf("load a program for the simulation: %w", err)
	}
	p, err := compile(ctx, rewritten.Wasm, cache)
	if err != nil {
		return nil, err
	}
	p.wasm, p.Functions, p.layout = wasm, rewritten.Functions, rewritten.Layout
	return p, nil
}

func compile(ctx context.Context, wasm []byte, cache string) (*Program, error) {
	const workers = 2
	cfg := wazero.NewRuntimeConfig().WithDebugInfoEnabled(false)
	if cache != "" {
		c, err := wazero.NewCompilationCacheWithDir(cache)
		if err != nil {
			return nil, fmt.Errorf("open the cache of machine code: %w", err)
		}
		cfg = cfg.WithCompilationCache(c)
	}
	p := &Program{rt: wazero.NewRuntimeWithConfig(ctx, cfg)}
	err := hostModules(ctx, p.rt)
	if err != nil {
		return nil, fmt.Errorf("define host functions: %w", err)
	}
	p.compiled, err = p.rt.CompileModule(experimental.WithCompilationWorkers(ctx, workers), wasm)
	if err != nil {
		return nil, fmt.Errorf("compile the module: %w", err)
	}
	in, err := p.instantiate()
	if err != nil {
		return nil, err
	}
	p.fresh = in.mem.image()
	p.release(in)
	return p, nil
}

// Close frees the machine code and all memory. No world may run the program any more.
func (p *Program) Close(ctx context.Context) error { return p.rt.Close(ctx) }

func (p *Program) instantiate() (*instance, error) {
	in := &instance{layout: &p.layout}
	allocate := func(_, limit uint64) experimental.LinearMemory {
		in.mem = newMemory(limit)
		return in.mem
	}
	ctx := experimental.WithMemoryAllocator(context.Background(), experimental.MemoryAllocatorFunc(allocate))
	mod, err := p.rt.InstantiateModule(ctx, p.compiled, wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		return nil, fmt.Errorf("instantiate the module: %w", err)
	}
	in.mem.use(in.mem.size)
	in.mod, in.start = mod, mod.ExportedFunction("_start")
	return in, nil
}

// instance returns one with the memory im. Nil means a fresh memory.
func (p *Program) instance(im *image) (in *instance, err error) {
	p.mu.Lock()
	if k := len(p.idle); k > 0 {
		in, p.idle = p.idle[k-1], p.idle[:k-1]
	}
	p.mu.Unlock()
	if in == nil {
		if in, err = p.instantiate(); err != nil {
			return nil, err
		}
	}
	if im == nil {
		im = p.fresh
	}
	in.grow(im.size()) // another instance had that much
	in.mem.load(im)
	return in, nil
}

// grow makes the memory at least that large. It returns false beyond the limit of WebAssembly.
func (in *instance) grow(size uint64) bool {
	const wasmPage = 64 << 10
	if size <= in.mem.size {
		return true
	}
	_, ok := in.mod.Memory().Grow(uint32((size - in.mem.size) / wasmPage))
	return ok
}

func (p *Program) release(in *instance) {
	if in.mem.size > maxIdleMemory {
		_ = in.mod.Close(context.Background()) // only frees memory
		return
	}
	in.mem.from, in.call = nil, call{}
	p.mu.Lock()
	p.idle = append(p.idle, in)
	p.mu.Unlock()
}
