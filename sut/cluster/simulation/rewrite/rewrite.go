// Package rewrite makes a Go program for WebAssembly about twice as fast under wazero, and records
// which of its functions and blocks run. Apart from that record, the program writes the same bytes to
// its memory and makes the same host calls as before.
//
// Go must be able to resume a function after any call. So its compiler wraps each function in a loop
// around a jump table, and every jump goes through that table. wazero translates this as it stands,
// and adds 50 bytes of bounds check to most loads and stores. Each function passes these steps:
//
//	parse         split it into basic blocks                              function.go
//	inlineCopies  replace short calls of memmove by loads and stores      copies.go
//	sharePanics   move the failure of nil checks out of the usual path    panics.go
//	shareChecks   check the bounds once for each pointer in a block       bounds.go
//	cover         record that the function and each of its branches ran   blocks.go
//	encode        write it with direct jumps and real loops               control.go
//
// A function of an unknown shape stays unchanged. If a Go release writes other code, programs get
// slower, and the tests of package simulation say so.
package rewrite

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
)

const header = "\x00asm\x01\x00\x00\x00"

// IDs of sections.
const (
	sectionCustom = 0
	sectionImport = 2
	sectionCode   = 10
)

type section struct {
	id      byte
	content []byte
}

// A Result is a rewritten module.
type Result struct {
	Wasm []byte
	// Functions names the function of each bit of a [Coverage]. It is empty if the module was linked
	// without names (-s).
	Functions []string
	Layout
}

// Module rewrites a module. It records the coverage of the packages whose import paths begin with one
// of the prefixes.
func Module(wasm []byte, prefixes ...string) (Result, error) {
	r := &reader{rest: wasm}
	if string(r.take(int64(len(header)))) != header {
		return Result{}, errors.New("the file is not a WebAssembly module")
	}
	var sections []section
	for r.more() {
		sections = append(sections, section{r.byte(), r.sized()})
	}
	if r.err != nil {
		return Result{}, fmt.Errorf("read the sections of the module: %w", r.err)
	}
	imported, names := functionNames(sections)
	m := &module{names: names, isImplicit: map[int64]bool{}}
	m.bits, m.Functions = chooseFunctions(names, prefixes)
	for i, name := range names {
		if implicit.MatchString(name) {
			m.isImplicit[imported+int64(i)] = true
		}
	}
	m.Wasm = append(make([]byte, 0, len(wasm)+len(wasm)/8), header...)
	for _, s := range sections {
		var err error
		if s.id == sectionCode {
			if s.content, err = m.rewriteCode(s.content); err != nil {
				return Result{}, fmt.Errorf("read the functions of the module: %w", err)
			}
		}
		m.Wasm = appendSized(append(m.Wasm, s.id), s.content)
	}
	return m.Result, nil
}

// A module is being rewritten.
type module struct {
	Result
	names      []string // by the position in the code section
	isImplicit map[int64]bool
}

// rewriteCode rewrites all functions.
func (m *module) rewriteCode(content []byte) ([]byte, error) {
	r := &reader{rest: content}
	out := appendUnsigned(make([]byte, 0, len(content)+len(content)/8), r.unsigned())
	var bodies [][]byte
	for r.more() {
		bodies = append(bodies, r.sized())
	}
	m.shared = findShared(m.names, bodies)
	targets, counts := make([][]int64, len(m.Functions)), make([]int, len(m.Functions))
	inParallel(len(bodies), func(i int) {
		if bit, covered := m.bits[i]; covered {
			if f, ok := parse(bodies[i]); ok {
				targets[bit] = f.branchTargets(m.isImplicit)
				counts[bit] = len(targets[bit])
			}
		}
	})
	m.number(m.Functions, counts)
	inParallel(len(bodies), func(i int) {
		f, ok := parse(bodies[i])
		if !ok {
			return
		}
		f.inlineCopies()
		f.sharePanics()
		f.shareChecks()
		if bit, covered := m.bits[i]; covered {
			f.cover(m.Layout, bit, targets[bit])
		}
		bodies[i] = f.encode()
	})
	for _, b := range bodies {
		out = appendSized(out, b)
	}
	return out, r.err
}

// inParallel calls f with each number below n.
func inParallel(n int, f func(i int)) {
	var wg sync.WaitGroup
	workers := runtime.GOMAXPROCS(0)
	for first := range workers {
		wg.Go(func() {
			for i := first; i < n; i += workers {
				f(i)
			}
		})
	}
	wg.Wait()
}
