// Package rewrite makes a Go program for WebAssembly faster, and records which of its functions and
// blocks run. Apart from that record, the program writes the same bytes to its memory and makes the same
// host calls as before. [Translate] gives machine code for amd64, and [Module] WebAssembly for wazero.
//
// Go must be able to resume a function after any call. So its compiler wraps each function in a loop
// around a jump table, and jumps go through that table. wazero translates this as it stands,
// and adds 50 bytes of bounds check to most loads and stores. In Module each function passes these steps:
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
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
)

const header = "\x00asm\x01\x00\x00\x00"

// IDs of sections.
const (
	sectionCustom   = 0
	sectionType     = 1
	sectionImport   = 2
	sectionFunction = 3
	sectionMemory   = 5
	sectionExport   = 7
	sectionElement  = 9
	sectionCode     = 10
	sectionData     = 11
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

// Module rewrites a module for wazero. It records the coverage of the packages whose import paths begin
// with one of the prefixes.
func Module(wasm []byte, prefixes ...string) (Result, error) {
	m, err := readModule(wasm, prefixes)
	if err != nil {
		return Result{}, err
	}
	inParallel(len(m.bodies), func(i int) {
		if f, ok := parse(m.bodies[i]); ok {
			f.inlineCopies()
			f.sharePanics()
			f.shareChecks()
			m.cover(i, f)
			m.bodies[i] = f.encode()
		}
	})
	m.Wasm = append(make([]byte, 0, len(wasm)+len(wasm)/8), header...)
	for _, s := range m.sections {
		if s.id == sectionCode {
			s.content = appendUnsigned(make([]byte, 0, cap(m.Wasm)), int64(len(m.bodies)))
			for _, b := range m.bodies {
				s.content = appendSized(s.content, b)
			}
		}
		m.Wasm = appendSized(append(m.Wasm, s.id), s.content)
	}
	return m.Result, nil
}

// A module is being rewritten. Its functions are listed by their position in the code section.
type module struct {
	Result
	sections []section
	names    []string
	bodies   [][]byte
	targets  [][]int64 // of the branches in each of Functions
}

// readModule finds the functions, and numbers those that are covered and their blocks.
func readModule(wasm []byte, prefixes []string) (*module, error) {
	m, r := &module{}, &reader{rest: wasm}
	if string(r.take(int64(len(header)))) != header {
		return nil, errors.New("the file is not a WebAssembly module")
	}
	for r.more() {
		m.sections = append(m.sections, section{r.byte(), r.lengthPrefixed()})
	}
	readBody := func(r *reader) { m.bodies = append(m.bodies, r.lengthPrefixed()) }
	if err := cmp.Or(r.err, m.eachEntry(sectionCode, readBody), m.eachEntry(sectionElement, m.readTable)); err != nil {
		return nil, fmt.Errorf("read the sections of the module: %w", err)
	}
	imported, names := functionNames(m.sections)
	m.names, m.sharedAddress = names, findShared(names, m.bodies)
	m.coverageBits, m.Functions = chooseFunctions(names, prefixes)
	insertedCallees := map[int64]bool{}
	for i, name := range names {
		insertedCallees[imported+int64(i)] = compilerInsertedCall.MatchString(name)
	}
	m.targets = make([][]int64, len(m.Functions))
	inParallel(len(m.bodies), func(i int) {
		if bit, covered := m.coverageBits[i]; covered {
			if f, ok := parse(m.bodies[i]); ok {
				m.targets[bit] = f.branchTargets(insertedCallees)
			}
		}
	})
	m.numberBlocks(m.Functions, m.targets)
	return m, nil
}

// readTable reads where the functions begin in the table: at 4096, or at 0 since Go 1.28.
func (m *module) readTable(r *reader) {
	r.byte() // the only table
	m.firstInTable = int(uint16(r.instruction().arg))
}

// eachEntry calls read for each entry of a section.
func (m *module) eachEntry(id byte, read func(*reader)) error {
	r := &reader{}
	if i := slices.IndexFunc(m.sections, func(s section) bool { return s.id == id }); i >= 0 {
		r.rest = m.sections[i].content
	}
	for n := r.unsigned(); n > 0 && r.err == nil; n-- {
		read(r)
	}
	return r.err
}

func (m *module) cover(position int, f *function) {
	if bit, covered := m.coverageBits[position]; covered {
		f.addCoverage(m.Layout, bit, m.targets[bit])
	}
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
