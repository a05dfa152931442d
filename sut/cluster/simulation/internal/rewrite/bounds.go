package rewrite

import "slices"

// Go's global variables are between these addresses. A smaller constant in an address is an offset. A
// larger one may be an array to which a negative index is added.
const (
	lowestAddress  = 4096
	highestAddress = 1 << 30
)

// An address is the value of a local variable plus a constant.
type address struct {
	base   int64 // absolute for none
	offset int64
}

const absolute = -1

// address recognizes the address that the last n instructions compute. n is 0 for any other value.
func (c code) address() (a address, n int) {
	if c.hasSuffix(code{{opLocalGet, localSP}}) {
		return address{localSP, 0}, 1
	}
	if !c.hasSuffix(code{{opI32Wrap, 0}}) {
		return a, 0
	}
	rest := c[:len(c)-1]
	if rest.hasSuffix(code{{opI64Const, anyArg}, {opI64Add, 0}}) {
		rest, a.offset = rest[:len(rest)-2], rest[len(rest)-2].arg
	}
	switch n = len(c) - len(rest); {
	case a.offset < 0 || a.offset >= lowestAddress:
	case rest.hasSuffix(code{{opLocalGet, localSP}, {opI64Extend, 0}}):
		return address{localSP, a.offset}, n + 2
	case rest.hasSuffix(code{{opLocalGet, anyArg}}):
		return address{rest[len(rest)-1].arg, a.offset}, n + 1
	case rest.hasSuffix(code{{opI64Const, anyArg}}) && uint64(rest[len(rest)-1].arg) < highestAddress:
		return address{absolute, rest[len(rest)-1].arg + a.offset}, n + 1
	}
	return a, 0
}

// withoutOperand returns c without the expression that computes its last value. It returns nothing if
// that expression has side effects.
func (c code) withoutOperand() code {
	for needed := 1; len(c) > 0; {
		operands, pure := c[len(c)-1].op.operands()
		if !pure {
			break
		}
		if c, needed = c[:len(c)-1], needed-1+operands; needed == 0 {
			return c
		}
	}
	return nil
}

// An access is a load or a store with a known address.
type access struct {
	base       int64
	last       int64 // offset of the last byte
	at, length int   // of the instructions that compute the address
}

// foldOffsets moves the constant of each known address into its load or store. The caller must replace
// the computation of the address by its base.
func (c code) foldOffsets() (all []access) {
	for i, in := range c {
		before := c[:i]
		if in.op.isStore() {
			before = before.withoutOperand()
		} else if !in.op.isLoad() {
			continue
		}
		if a, n := before.address(); n > 0 {
			c[i].arg += a.offset
			all = append(all, access{a.base, c[i].arg + in.op.width() - 1, len(before) - n, n})
		}
	}
	slices.SortFunc(all, func(a, b access) int { return a.at - b.at })
	return all
}

// shareChecks saves most bounds checks. wazero leaves one out if it has checked the same 32-bit value
// with a higher offset. So all accesses through a pointer use one such value, and an unused load with
// the highest offset comes first.
func (f *function) shareChecks() {
	narrow := map[int64]int64{localSP: localSP} // the variable with the 32-bit value of each base
	probes := map[int64]int{}                   // the position of the unused load of each base
	for i, b := range f.blocks {
		accesses := b.code.foldOffsets()
		if len(accesses) == 0 {
			continue
		}
		clear(probes)
		out := make(code, 0, len(b.code)+2*len(accesses))
		for at := 0; at < len(b.code); at++ {
			if in := b.code[at]; len(accesses) == 0 || accesses[0].at != at {
				switch in.op {
				case opLocalSet, opLocalTee:
					delete(probes, in.arg)
				case opIf, opElse, opLoop, opBrIf, opEnd:
					clear(probes)
				}
				out = append(out, in)
				continue
			}
			a := accesses[0]
			accesses, at = accesses[1:], at+a.length-1
			if narrow[a.base] == 0 {
				narrow[a.base] = f.addLocal(typeI32)
			}
			base := instruction{opLocalGet, narrow[a.base]}
			if probes[a.base] == 0 {
				if a.base != localSP && a.base != absolute {
					out = append(out, code{{opLocalGet, a.base}, {opI32Wrap, 0}, {opLocalSet, base.arg}}...)
				}
				probes[a.base] = len(out) + 1
				out = append(out, code{base, {opI32Load8, 0}, {opDrop, 0}}...)
			}
			probe := &out[probes[a.base]]
			probe.arg = max(probe.arg, a.last)
			out = append(out, base)
		}
		f.blocks[i].code = out
	}
}
