package rewrite

import "slices"

// Sizes in bytes.
const (
	vectorSize     = 16
	maxInlineCopy  = 8 * vectorSize // that becomes loads and stores
	maxInlineClear = 32 * vectorSize
)

var (
	constantCopy  = code{{opI32Const, anyArg}, {opMemoryCopy, 0}}
	constantClear = code{{opI32Const, 0}, {opI32Const, anyArg}, {opMemoryFill, 0}}
)

// inlineCopies replaces short copies and clears of a constant size by loads and stores. wazero calls
// memmove for a copy, and several times for a clear.
func (f *function) inlineCopies() {
	isBulk := func(in instruction) bool { return in.op == opMemoryCopy || in.op == opMemoryFill }
	var v *copyLocals
	for i, b := range f.blocks {
		if !slices.ContainsFunc(b.code, isBulk) {
			continue
		}
		if v == nil {
			v = f.addCopyLocals()
		}
		var out code
		for c := b.code; len(c) > 0; {
			switch {
			case c.hasPrefix(constantCopy) && c[0].arg >= vectorSize && c[0].arg <= maxInlineCopy:
				out, c = v.copy(out, c[0].arg), c[len(constantCopy):]
			case c.hasPrefix(constantClear) && c[1].arg >= vectorSize && c[1].arg <= maxInlineClear:
				out, c = v.clear(out, c[1].arg), c[len(constantClear):]
			default:
				out, c = append(out, c[0]), c[1:]
			}
		}
		f.blocks[i].code = out
	}
}

// copyLocals are the variables that all copies in a function use.
type copyLocals struct {
	to, from, zero int64
	vectors        [maxInlineCopy / vectorSize]int64
}

func (f *function) addCopyLocals() *copyLocals {
	v := &copyLocals{to: f.addLocal(typeI32), from: f.addLocal(typeI32), zero: f.addLocal(typeV128)}
	for i := range v.vectors {
		v.vectors[i] = f.addLocal(typeV128)
	}
	return v
}

// copy loads everything before it stores anything, because both ranges may overlap.
func (v *copyLocals) copy(c code, size int64) code {
	c, from := c.popAddress(v.from)
	c, to := c.popAddress(v.to)
	for i, at := range vectorOffsets(size) {
		c = append(append(c, from...), code{{opV128Load, at}, {opLocalSet, v.vectors[i]}}...)
	}
	for i, at := range vectorOffsets(size) {
		c = append(append(c, to...), code{{opLocalGet, v.vectors[i]}, {opV128Store, at}}...)
	}
	return c
}

func (v *copyLocals) clear(c code, size int64) code {
	c, to := c.popAddress(v.to)
	for _, at := range vectorOffsets(size) {
		c = append(append(c, to...), code{{opLocalGet, v.zero}, {opV128Store, at}}...)
	}
	return c
}

// popAddress takes the last value from the stack, and returns code that pushes it again. It may use
// the spare variable for that.
func (c code) popAddress(spare int64) (rest, push code) {
	if _, n := c.address(); n > 0 {
		return c[:len(c)-n], slices.Clone(c[len(c)-n:])
	}
	return append(c, instruction{opLocalSet, spare}), code{{opLocalGet, spare}}
}

// vectorOffsets covers size bytes with vectors. The highest is first, so one bounds check does for all.
func vectorOffsets(size int64) (out []int64) {
	for ; size > 0; size -= vectorSize {
		out = append(out, max(0, size-vectorSize))
	}
	return out
}
