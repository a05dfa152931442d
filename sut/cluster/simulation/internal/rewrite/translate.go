package rewrite

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// The simulation runs programs that Go has compiled to WebAssembly. This file translates such a module to amd64 machine
// code. It reads the module's sections, classifies each function by its calling convention, and compiles the functions
// in parallel. lower.go describes how one function is compiled.

// A Translation is a WebAssembly module compiled to machine code.
type Translation struct {
	Result // Wasm is not set
	Code   amd64.Module
	Memory []byte // the initial contents of the linear memory
	// Imports lists the imported functions as "module.name". Host request i is a call to Imports[i]. [Calculate]
	// serves all other requests.
	Imports []string
}

// A signature holds a function's numbers of parameters and results.
type signature struct{ params, results int }

// A convention is a function's calling convention.
type convention uint8

const (
	// goFunction is compiled Go code. Its parameter is the position at which to resume, and its result says whether to
	// unwind the stack. The Go arguments are on the goroutine's stack, and the caller does not use its WebAssembly
	// locals after the call.
	goFunction convention = iota
	// helperFunction is a runtime function with ordinary WebAssembly parameters and results. It must preserve its caller's
	// locals.
	helperFunction
	// outermostFunction is the program's entry point, or the loop that resumes goroutines. Unwinding stops there.
	outermostFunction
	// importedFunction is a host function, which is called through a host request.
	importedFunction
)

// A callee is what a caller must know about a function.
type callee struct {
	signature
	convention
}

// A translator holds the state for translating one module.
type translator struct {
	Translation
	*module          // the sections, and each function's name and body by its position in the code section
	callees []callee // by function index; imports come first
}

// Translate compiles a WebAssembly module from Go's linker to amd64, with the same coverage instrumentation as
// [Module]. Because it relies on Go's conventions, it compiles faster than a general WebAssembly compiler and
// generates faster code. The error wraps [errors.ErrUnsupported] if the module does not follow those conventions,
// as may happen with a new Go release.
func Translate(wasm []byte, prefixes ...string) (Translation, error) {
	m, err := readModule(wasm, prefixes)
	if err != nil {
		return Translation{}, err
	}
	t := &translator{Translation: Translation{Result: m.Result}, module: m}
	if err := t.readSections(); err != nil {
		return Translation{}, fmt.Errorf("read the sections of the module: %w", err)
	}
	if len(m.names) != len(m.bodies) {
		return Translation{}, fmt.Errorf("translate a module without names: %w", errors.ErrUnsupported)
	}
	t.Code.Functions = make([]amd64.Function, len(m.bodies))
	// The table maps the operand of an indirect call to a function. Its length must be a power of two, because
	// generated code masks the operand instead of checking it. A call to an entry that stays -1 traps.
	t.Code.Table = slices.Repeat([]int{-1}, 1<<bits.Len(uint(m.firstInTable+len(m.bodies))))
	errs := make([]error, len(m.bodies))
	inParallel(len(m.bodies), func(i int) {
		f, err := t.translate(i)
		f.Name = m.names[i]
		if err != nil {
			errs[i] = fmt.Errorf("translate %s: %w: %w", f.Name, errors.ErrUnsupported, err)
		}
		t.Code.Functions[i] = f
	})
	return t.Translation, cmp.Or(errs...)
}

func (t *translator) readSections() error {
	if err := t.readCallees(); err != nil {
		return err
	}
	if err := t.readMemory(); err != nil {
		return err
	}
	return t.readStart()
}

// readCallees fills in t.Imports and t.callees. A function that starts by reloading the stack pointer is a Go function.
// Any other function is a helper if it has a result, and an outermost function if not.
func (t *translator) readCallees() error {
	var types []signature
	err := t.eachEntry(sectionType, func(r *reader) {
		r.byte() // the tag of a function type
		// The parameter types and then the result types take one byte each.
		types = append(types, signature{params: len(r.lengthPrefixed()), results: len(r.lengthPrefixed())})
	})
	if err != nil {
		return err
	}
	typeOf := func(r *reader) (s signature) {
		if i := r.unsigned(); uint64(i) < uint64(len(types)) && types[i].params <= amd64.NumArguments {
			return types[i]
		}
		r.fail(errors.New("a function has an unknown type"))
		return s
	}
	err = t.eachEntry(sectionImport, func(r *reader) {
		t.Imports = append(t.Imports, string(r.lengthPrefixed())+"."+string(r.lengthPrefixed()))
		r.byte() // the kind of import, assumed to be a function
		t.callees = append(t.callees, callee{signature: typeOf(r), convention: importedFunction})
	})
	if err != nil {
		return err
	}
	err = t.eachEntry(sectionFunction, func(r *reader) {
		c := callee{signature: typeOf(r), convention: helperFunction}
		if c.results == 0 {
			c.convention = outermostFunction
		}
		t.callees = append(t.callees, c)
	})
	if err != nil {
		return err
	}
	if len(t.callees) != len(t.Imports)+len(t.bodies) {
		return errors.New("a function has no type or no code")
	}
	for i, body := range t.bodies {
		r := &reader{rest: body}
		r.locals() // skip the declarations
		if (code{r.instruction(), r.instruction()}).hasPrefix(reloadSP) {
			t.callees[len(t.Imports)+i].convention = goFunction
		}
	}
	return nil
}

// readMemory builds the initial linear memory from the memory and data sections.
func (t *translator) readMemory() error {
	const pageSize = 64 << 10
	err := t.eachEntry(sectionMemory, func(r *reader) {
		r.byte() // the flag that says that no maximum size follows
		t.Memory = make([]byte, int(uint16(r.unsigned()))*pageSize)
	})
	if err != nil {
		return err
	}
	return t.eachEntry(sectionData, func(r *reader) {
		r.byte() // the index of the memory; there is only one
		offset := r.instruction().arg
		r.instruction() // the end of the offset expression
		data := r.lengthPrefixed()
		if offset < 0 || offset+int64(len(data)) > int64(len(t.Memory)) {
			r.fail(errors.New("data lies outside of the memory"))
			return
		}
		copy(t.Memory[offset:], data)
	})
}

// readStart finds the entry point, which is exported as _start.
func (t *translator) readStart() error {
	t.Code.Start = -1
	err := t.eachEntry(sectionExport, func(r *reader) {
		name := r.lengthPrefixed()
		r.byte() // the kind of export
		index := r.unsigned()
		if string(name) == "_start" {
			t.Code.Start = int(index) - len(t.Imports)
		}
	})
	if err != nil {
		return err
	}
	if t.Code.Start < 0 || t.Code.Start >= len(t.bodies) {
		return errors.New("the module exports no function _start")
	}
	return nil
}

// replacedHelpers maps the Go runtime's helpers that process one byte at a time to the vectorized routines that
// replace them.
var replacedHelpers = map[string]amd64.Routine{
	"memcmp": amd64.CompareBytes, "memeqbody": amd64.EqualBytes, "memchr": amd64.FindByte,
}

// translate compiles the function at a position in the code section.
func (t *translator) translate(i int) (amd64.Function, error) {
	self := t.callees[len(t.Imports)+i]
	if self.convention == goFunction {
		t.Code.Table[t.Translation.firstInTable+i] = i
	}
	if routine, ok := replacedHelpers[t.names[i]]; ok {
		var a amd64.Assembler
		a.Unary(amd64.Jump, routine.Operand())
		return a.Finish(), nil
	}
	if f, ok := parse(t.bodies[i]); ok {
		// parse has split the function into basic blocks. Move the failure paths of nil checks and stack checks to the
		// end, and add the coverage instrumentation.
		f.moveChecksAside()
		t.cover(i, f)
		return t.lower(f, self)
	}
	f, err := parseAsOneBlock(t.bodies[i])
	if err != nil {
		return amd64.Function{}, err
	}
	return t.lower(f, self)
}

// parseAsOneBlock reads a function that parse does not accept as a single basic block. Such a function cannot be
// resumed.
func parseAsOneBlock(body []byte) (*function, error) {
	r := &reader{rest: body}
	f, c := &function{locals: r.locals()}, code{}
	for r.more() {
		c = append(c, r.instruction())
	}
	if !c.hasSuffix(code{{opEnd, 0}}) {
		return nil, cmp.Or(r.err, errors.New("the function body has no end instruction"))
	}
	c[len(c)-1].op = opReturn
	f.blocks = []block{{code: c}}
	return f, nil
}
