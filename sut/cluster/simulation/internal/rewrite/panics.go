package rewrite

import "slices"

// nilCheck pushes a return address and calls sigpanic. That call never returns to its caller.
var nilCheck = slices.Concat(code{{opIf, void}}, lowerSP,
	code{{opLocalGet, localSP}, {opI64Const, anyArg}, {opI64Store, 0}, {opI32Const, 0}, {opCall, anyArg}},
	afterCall, code{{opEnd, 0}})

// Positions in nilCheck.
const (
	returnAddressAt = 7
	callAt          = 10
)

// sharePanics lets all nil checks of a function jump to one call at its end. Each keeps its own return
// address, so a stack trace shows the same line.
func (f *function) sharePanics() {
	var shared, returnAddress, callee int64
	for i, b := range f.blocks {
		out := b.code[:0]
		for c := b.code; len(c) > 0; {
			// The call of morestack looks the same. The function then makes room for its frame.
			if !c.hasPrefix(nilCheck) || i == 0 && c[len(nilCheck):].hasPrefix(lowerSP) ||
				shared != 0 && c[callAt].arg != callee {
				out, c = append(out, c[0]), c[1:]
				continue
			}
			if shared == 0 {
				returnAddress, callee = f.addLocal(typeI64), c[callAt].arg
				call := slices.Clone(c[:callAt+1])
				call[returnAddressAt] = instruction{opLocalGet, returnAddress}
				shared = f.addBlock(append(call[1:], instruction{opReturn, 0}))
			}
			out = append(out, code{c[returnAddressAt], {opLocalSet, returnAddress}, {opGotoIf, shared}}...)
			c = c[len(nilCheck):]
		}
		f.blocks[i].code = out
	}
}

// moveChecksAside moves the failure of each nil check to a block of its own at the function's end, and
// the call of morestack too. Neither returns: after morestack, the function begins again.
func (f *function) moveChecksAside() {
	for i, b := range f.blocks {
		out := b.code[:0]
		for c := b.code; len(c) > 0; {
			if !c.hasPrefix(nilCheck) {
				out, c = append(out, c[0]), c[1:]
				continue
			}
			aside := f.addBlock(slices.Concat(c[1:callAt+1], code{{opReturn, 0}}))
			out, c = append(out, instruction{opGotoIf, aside}), c[len(nilCheck):]
		}
		f.blocks[i].code = out
	}
}
