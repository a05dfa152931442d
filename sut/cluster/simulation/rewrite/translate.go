package rewrite

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/unibus/unibus/sut/cluster/simulation/internal/amd64"
)

// A Translation is a module as machine code.
type Translation struct {
	Result // without Wasm
	Code   amd64.Module
	Memory []byte // as the program begins with it
	// Imports are the first requests of the code, each as "module.name". [Calculate] answers all others.
	Imports []string
}

// A signature is how many values a function takes and returns.
type signature struct{ params, results int }

// A convention says how a function is called.
type convention uint8

const (
	// goFunction takes the place at which to resume, and returns whether to unwind. Its arguments are on
	// the goroutine's stack, and the variables of its caller are not used after the call.
	goFunction convention = iota
	// helper takes and returns values as usual in WebAssembly. Its caller's variables must survive.
	helper
	// outermost is the entry of the program, or the loop that resumes goroutines. Unwinding ends there.
	outermost
	imported
)

// A callee is what a caller must know about a function.
type callee struct {
	signature
	convention
}

// A translator has the callees by their index, which counts the imports too.
type translator struct {
	Translation
	*module
	callees []callee
}

// Translate compiles a module of Go's linker, and records its coverage as [Module] does. It relies on Go's
// conventions, so it needs less time than a compiler for all of WebAssembly, and its code does too. The error
// wraps [errors.ErrUnsupported] if a Go release has other conventions.
func Translate(wasm []byte, prefixes ...string) (Translation, error) {
	m, err := readModule(wasm, prefixes)
	if err != nil {
		return Translation{}, err
	}
	t := &translator{Translation: Translation{Result: m.Result}, module: m}
	if err := cmp.Or(t.readCallees(), t.readMemory(), t.readStart()); err != nil {
		return Translation{}, fmt.Errorf("read the sections of the module: %w", err)
	}
	if len(m.names) != len(m.bodies) {
		return Translation{}, fmt.Errorf("translate a module without names: %w", errors.ErrUnsupported)
	}
	t.Code.Functions = make([]amd64.Function, len(m.bodies))
	t.Code.Table = slices.Repeat([]int{-1}, 1<<bits.Len(uint(m.firstInTable+len(m.bodies))))
	errs := make([]error, len(m.bodies))
	inParallel(len(m.bodies), func(i int) {
		f, err := t.translate(i)
		if f.Name = m.names[i]; err != nil {
			errs[i] = fmt.Errorf("translate %s: %w: %w", f.Name, errors.ErrUnsupported, err)
		}
		t.Code.Functions[i] = f
	})
	return t.Translation, cmp.Or(errs...)
}

func (t *translator) readCallees() error {
	var types []signature
	err := t.each(sectionType, func(r *reader) {
		r.byte() // a function
		types = append(types, signature{len(r.sized()), len(r.sized())})
	})
	typeOf := func(r *reader) (s signature) {
		if i := r.unsigned(); uint64(i) < uint64(len(types)) && types[i].params <= amd64.Arguments {
			return types[i]
		}
		r.fail(errors.New("a function has an unknown type"))
		return s
	}
	err = cmp.Or(err, t.each(sectionImport, func(r *reader) {
		t.Imports = append(t.Imports, string(r.sized())+"."+string(r.sized()))
		r.byte() // a function
		t.callees = append(t.callees, callee{typeOf(r), imported})
	}), t.each(sectionFunction, func(r *reader) {
		c := callee{typeOf(r), helper}
		if c.results == 0 {
			c.convention = outermost
		}
		t.callees = append(t.callees, c)
	}))
	if err != nil || len(t.callees) != len(t.Imports)+len(t.bodies) {
		return cmp.Or(err, errors.New("a function has no type or no code"))
	}
	for i, body := range t.bodies {
		r := &reader{rest: body}
		if r.locals(); (code{r.instruction(), r.instruction()}).hasPrefix(reloadSP) {
			t.callees[len(t.Imports)+i].convention = goFunction
		}
	}
	return nil
}

func (t *translator) readMemory() error {
	const pageSize = 64 << 10
	return cmp.Or(t.each(sectionMemory, func(r *reader) {
		r.byte() // no maximum
		t.Memory = make([]byte, int(uint16(r.unsigned()))*pageSize)
	}), t.each(sectionData, func(r *reader) {
		_, at, _, data := r.byte(), r.instruction().arg, r.instruction(), r.sized()
		if at < 0 || at+int64(len(data)) > int64(len(t.Memory)) {
			r.fail(errors.New("data lies outside of the memory"))
			return
		}
		copy(t.Memory[at:], data)
	}))
}

func (t *translator) readStart() error {
	t.Code.Start = -1
	err := t.each(sectionExport, func(r *reader) {
		if name, _, index := r.sized(), r.byte(), r.unsigned(); string(name) == "_start" {
			t.Code.Start = int(index) - len(t.Imports)
		}
	})
	if t.Code.Start < 0 || t.Code.Start >= len(t.bodies) {
		return cmp.Or(err, errors.New("it has no function _start"))
	}
	return err
}

// byteLoops are helpers of Go's runtime that take one byte at a time, and what replaces them.
var byteLoops = map[string]amd64.Routine{
	"memcmp": amd64.CompareBytes, "memeqbody": amd64.EqualBytes, "memchr": amd64.FindByte,
}

// translate compiles the function at a position in the code section.
func (t *translator) translate(i int) (amd64.Function, error) {
	self := t.callees[len(t.Imports)+i]
	if self.convention == goFunction {
		t.Code.Table[t.Translation.firstInTable+i] = i
	}
	if routine, ok := byteLoops[t.names[i]]; ok {
		var a amd64.Assembler
		a.Unary(amd64.Jump, routine.Operand())
		return a.Finish(), nil
	}
	if f, ok := parse(t.bodies[i]); ok {
		f.moveChecksAside()
		t.cover(i, f)
		return t.lower(f, self)
	}
	f, err := oneBlock(t.bodies[i])
	if err != nil {
		return amd64.Function{}, err
	}
	return t.lower(f, self)
}

// oneBlock reads a function that has no jump table, and so cannot be resumed.
func oneBlock(body []byte) (*function, error) {
	r := &reader{rest: body}
	f, c := &function{locals: r.locals()}, code{}
	for r.more() {
		c = append(c, r.instruction())
	}
	if !c.hasSuffix(code{{opEnd, 0}}) {
		return nil, cmp.Or(r.err, errors.New("it has no end"))
	}
	c[len(c)-1].op, f.blocks = opReturn, []block{{code: c}}
	return f, nil
}
