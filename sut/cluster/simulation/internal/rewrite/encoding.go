package rewrite

import (
	"encoding/binary"
	"fmt"
	"io"
)

// An opcode is that of WebAssembly: https://webassembly.github.io/spec/core/binary/instructions.html
type opcode uint16

const (
	opUnreachable  opcode = 0x00
	opNop          opcode = 0x01
	opBlock        opcode = 0x02
	opLoop         opcode = 0x03
	opIf           opcode = 0x04
	opElse         opcode = 0x05
	opEnd          opcode = 0x0b
	opBr           opcode = 0x0c
	opBrIf         opcode = 0x0d
	opBrTable      opcode = 0x0e
	opReturn       opcode = 0x0f
	opCall         opcode = 0x10
	opCallIndirect opcode = 0x11
	opDrop         opcode = 0x1a
	opSelect       opcode = 0x1b
	opLocalGet     opcode = 0x20
	opLocalSet     opcode = 0x21
	opLocalTee     opcode = 0x22
	opGlobalGet    opcode = 0x23
	opGlobalSet    opcode = 0x24
	opI32Load      opcode = 0x28 // the first load
	opI32Load8     opcode = 0x2d
	opI32Store     opcode = 0x36 // the first store
	opI64Store     opcode = 0x37
	opI32Store8    opcode = 0x3a
	opI64Store32   opcode = 0x3e // the last store
	opMemorySize   opcode = 0x3f
	opMemoryGrow   opcode = 0x40
	opI32Const     opcode = 0x41
	opI64Const     opcode = 0x42
	opF32Const     opcode = 0x43
	opF64Const     opcode = 0x44
	opI32Eqz       opcode = 0x45 // the first numeric instruction
	opI32LtU       opcode = 0x49
	opI64Eqz       opcode = 0x50
	opF32Eq        opcode = 0x5b
	opF64Eq        opcode = 0x61
	opF64Ge        opcode = 0x66
	opI32Add       opcode = 0x6a
	opI32Sub       opcode = 0x6b
	opI32Or        opcode = 0x72
	opI32Rotr      opcode = 0x78
	opI64Add       opcode = 0x7c
	opI64Rotr      opcode = 0x8a
	opF32Abs       opcode = 0x8b
	opF64Abs       opcode = 0x99
	opI32Wrap      opcode = 0xa7
	opI64ExtendS   opcode = 0xac
	opI64Extend    opcode = 0xad
	opF32Convert   opcode = 0xb4 // from 64 bits
	opF32Demote    opcode = 0xb6
	opF64Convert   opcode = 0xb9 // from 64 bits
	opF64Promote   opcode = 0xbb
	opI64Extend32  opcode = 0xc4 // the last numeric instruction

	// Opcodes of two bytes.
	prefixMisc          = 0xfc
	opFirstTrunc opcode = 0xfc00
	opLastTrunc  opcode = 0xfc07
	opMemoryCopy opcode = 0xfc0a
	opMemoryFill opcode = 0xfc0b
	opV128Load   opcode = 0xfd00
	opV128Store  opcode = 0xfd0b

	// These two are not WebAssembly. Their argument is the index of a basic block.
	opGoto   opcode = 0xff00
	opGotoIf opcode = 0xff01
)

// Types of values, and of blocks without a result.
const (
	typeI32  = 0x7f
	typeI64  = 0x7e
	typeV128 = 0x7b
	void     = 0x40
)

// An instruction has at most one argument that matters: an index, a constant or an offset.
type instruction struct {
	op  opcode
	arg int64
}

func (op opcode) opens() bool   { return op >= opBlock && op <= opIf }
func (op opcode) isLoad() bool  { return op >= opI32Load && op < opI32Store || op == opV128Load }
func (op opcode) isStore() bool { return op >= opI32Store && op <= opI64Store32 || op == opV128Store }
func (op opcode) isGoto() bool  { return op == opGoto || op == opGotoIf }

// width is how many bytes a load or a store accesses.
func (op opcode) width() int64 {
	if op > opI64Store32 {
		return vectorSize
	}
	return [...]int64{4, 8, 4, 8, 1, 1, 2, 2, 1, 1, 2, 2, 4, 4, 4, 8, 4, 8, 1, 2, 1, 2, 4}[op-opI32Load]
}

// operands returns how many values an instruction takes. pure is true for the common instructions that
// only compute one value from them.
func (op opcode) operands() (n int, pure bool) {
	in := func(first, last opcode) bool { return op >= first && op <= last }
	switch {
	case op == opLocalGet, op == opGlobalGet, in(opI32Const, opF64Const):
		return 0, true
	case op.isLoad(), op == opI32Eqz, op == opI64Eqz, in(opI32Wrap, opI64Extend32):
		return 1, true
	case in(opI32Eqz, opF64Ge), in(opI32Add, opI32Rotr), in(opI64Add, opI64Rotr):
		return 2, true
	}
	return 0, false
}

// hasIndex reports whether one unsigned number follows the opcode.
func (op opcode) hasIndex() bool {
	return op >= opLocalGet && op <= opGlobalSet || op.opens() || op == opBr || op == opBrIf || op == opCall ||
		op == opMemorySize || op == opMemoryGrow || op == opMemoryFill
}

// isPlain reports whether nothing follows the opcode.
func (op opcode) isPlain() bool {
	return op >= opI32Eqz && op <= opI64Extend32 || op >= opFirstTrunc && op <= opLastTrunc || op <= opNop ||
		op == opElse || op == opEnd || op == opReturn || op == opDrop || op == opSelect
}

// A reader decodes a module. After an error it is empty and returns zeros.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) more() bool { return len(r.rest) > 0 }

func (r *reader) fail(err error) {
	if r.rest = nil; r.err == nil {
		r.err = err
	}
}

func (r *reader) take(n int64) (b []byte) {
	if n < 0 || n > int64(len(r.rest)) {
		r.fail(io.ErrUnexpectedEOF)
		return nil
	}
	b, r.rest = r.rest[:n], r.rest[n:]
	return b
}

func (r *reader) byte() (b byte) {
	if !r.more() {
		r.fail(io.ErrUnexpectedEOF)
		return 0
	}
	b, r.rest = r.rest[0], r.rest[1:]
	return b
}

// lengthPrefixed reads a length and that many bytes.
func (r *reader) lengthPrefixed() []byte { return r.take(r.unsigned()) }

// fixed reads a little-endian number.
func (r *reader) fixed(size int64) int64 {
	var b [8]byte
	copy(b[:], r.take(size))
	return int64(binary.LittleEndian.Uint64(b[:]))
}

// leb128 reads a number, and returns how many bits it was written with.
func (r *reader) leb128() (n int64, bits int) {
	for {
		b := r.byte()
		n |= int64(b&0x7f) << bits
		if bits += 7; b < 0x80 {
			return n, bits
		}
	}
}

func (r *reader) unsigned() int64 {
	n, _ := r.leb128()
	return n
}

func (r *reader) signed() int64 {
	n, bits := r.leb128()
	unused := max(0, 64-bits)
	return n << unused >> unused
}

// instruction reads any instruction that Go's compiler writes. The labels of a br_table follow it.
func (r *reader) instruction() instruction {
	op := opcode(r.byte())
	if op == prefixMisc {
		op = op<<8 | opcode(r.byte())
	}
	in := instruction{op: op}
	switch {
	case op.hasIndex(), op == opBrTable:
		in.arg = r.unsigned()
	case op == opI32Const, op == opI64Const:
		in.arg = r.signed()
	case op.isLoad(), op.isStore():
		r.unsigned() // the alignment is only a hint
		in.arg = r.unsigned()
	case op.isPlain():
	case op == opCallIndirect, op == opMemoryCopy:
		in.arg = r.unsigned()
		r.unsigned() // Go has one table and one memory
	case op == opF32Const:
		in.arg = r.fixed(4)
	case op == opF64Const:
		in.arg = r.fixed(8)
	default:
		r.fail(fmt.Errorf("unknown instruction %#x", op))
	}
	return in
}

func (in instruction) appendTo(b []byte) []byte {
	op := in.op
	if op > 0xff {
		b = append(b, byte(op>>8))
	}
	b = append(b, byte(op))
	switch {
	case op.hasIndex():
		return appendUnsigned(b, in.arg)
	case op == opI32Const, op == opI64Const:
		return appendSigned(b, in.arg)
	case op.isLoad(), op.isStore():
		return appendUnsigned(append(b, 0), in.arg)
	case op == opCallIndirect, op == opMemoryCopy:
		return append(appendUnsigned(b, in.arg), 0)
	case op == opF32Const:
		return binary.LittleEndian.AppendUint32(b, uint32(in.arg))
	case op == opF64Const:
		return binary.LittleEndian.AppendUint64(b, uint64(in.arg))
	}
	return b
}

func appendUnsigned(b []byte, n int64) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendSigned(b []byte, n int64) []byte {
	for ; n < -0x40 || n >= 0x40; n >>= 7 {
		b = append(b, byte(n)|0x80)
	}
	return append(b, byte(n)&0x7f)
}

func appendSized(b, content []byte) []byte {
	return append(appendUnsigned(b, int64(len(content))), content...)
}
