package simulation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// A Program is a compiled module. Any number of machines and worlds can run it at the same time.
type Program struct {
	// Functions names the function of each bit of [Machine.Coverage].
	Functions []string

	engine engine
	wasm   []byte
	layout rewrite.Layout
	fresh  *image // a memory in which nothing has run yet

	mu   sync.Mutex
	idle []*instance
}

// An engine has the machine code of a program. All engines give the same runs.
type engine interface {
	// instantiate returns a process whose memory is as the program begins with it.
	instantiate() (process, *memory, error)
	close(context.Context) error
}

// A process is an engine's part of an instance.
type process interface {
	// resume runs the program on a machine until it pauses. An error means that it has ended.
	resume(*Machine) error
	// grow makes the memory at least that large. It returns false beyond the limit of WebAssembly.
	grow(size uint64) bool
	close()
}

// An instance is a program with a memory. A paused program has all its state in its memory, so an
// instance can run one program after another.
type instance struct {
	process
	mem    *memory
	layout *rewrite.Layout
	call   call // the present host call; to allocate each one is slow
}

// coveredPrefixes begins the names of the functions whose coverage is recorded.
var coveredPrefixes = []string{"main.", "github.com/nats-io/nats-server/v2/", "github.com/unibus/unibus/sut/"}

// maxIdleMemory is the size from which an instance is not reused: its memory cannot shrink.
const maxIdleMemory = 1 << 30

// LoadFile loads a module that package program has made for program.Simulated. wazero keeps its
// machine code beside the file: the first time takes about 10 s, later ones less than 1 s.
func LoadFile(ctx context.Context, path string) (*Program, error) {
	wasm, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("load a program for the simulation: %w", err)
	}
	return Load(ctx, wasm, filepath.Join(filepath.Dir(path), "machine-code"))
}

// Load compiles a wasip1 module that was built with package overlay. Linux on amd64 has a compiler of
// its own, and other hosts use wazero. The directory cache keeps wazero's machine code; "" keeps none.
func Load(ctx context.Context, wasm []byte, cache string) (*Program, error) {
	e, rewritten, err := loadNative(wasm)
	if errors.Is(err, errors.ErrUnsupported) {
		e, rewritten, err = loadPortable(ctx, wasm, cache)
	}
	if err != nil {
		return nil, fmt.Errorf("load a program for the simulation: %w", err)
	}
	return newProgram(e, wasm, rewritten)
}

func newProgram(e engine, wasm []byte, rewritten rewrite.Result) (*Program, error) {
	p := &Program{Functions: rewritten.Functions, engine: e, wasm: wasm, layout: rewritten.Layout}
	in, err := p.instantiate()
	if err != nil {
		return nil, err
	}
	p.fresh = in.mem.image()
	p.release(in)
	return p, nil
}

// Close frees the machine code and all memory. No world may run the program any more.
func (p *Program) Close(ctx context.Context) error {
	for _, in := range p.idle {
		in.close()
	}
	p.idle = nil
	return p.engine.close(ctx)
}

func (p *Program) instantiate() (*instance, error) {
	process, mem, err := p.engine.instantiate()
	if err != nil {
		return nil, fmt.Errorf("instantiate the module: %w", err)
	}
	return &instance{process: process, mem: mem, layout: &p.layout}, nil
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

func (p *Program) release(in *instance) {
	if in.mem.dirty > maxIdleMemory {
		in.close()
		return
	}
	in.mem.from, in.call = nil, call{}
	p.mu.Lock()
	p.idle = append(p.idle, in)
	p.mu.Unlock()
}
