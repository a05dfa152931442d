package rewrite

import "math"

// The simulation translates WebAssembly programs to machine code. This file implements their floating-point
// instructions. Servers rarely use them, so they are not compiled. Instead, each one calls out of the translated
// program (a host request), and [Calculate] evaluates it in Go.

// floatRequestBase is added to a floating-point opcode to form its host request number.
const floatRequestBase = 1 << 16

// Calculate serves a floating-point request from a [Translation], which is any request that is not for an imported
// function. It stores the result in arguments[0].
func Calculate(request int, arguments []uint64) {
	arguments[0] = floatOps[opcode(request-floatRequestBase)].calculate(arguments[0], arguments[1])
}

// A floatOp implements one floating-point instruction. Its operands and result are raw bit patterns.
type floatOp struct {
	operands  int
	calculate func(a, b uint64) uint64
}

// floatOps holds the supported floating-point instructions.
var floatOps = func() map[opcode]floatOp {
	all := map[opcode]floatOp{
		opF32Demote:  {operands: 1, calculate: func(a, _ uint64) uint64 { return single.bits(float32(double.value(a))) }},
		opF64Promote: {operands: 1, calculate: func(a, _ uint64) uint64 { return double.bits(float64(single.value(a))) }},
	}
	single.addTo(all)
	double.addTo(all)
	return all
}()

// A floatFormat describes f32 or f64: the conversions from and to bits, the sign bit, and the first opcode of each
// group of instructions.
type floatFormat[F float32 | float64] struct {
	value                       func(uint64) F
	bits                        func(F) uint64
	sign                        uint64
	eq, abs, convert, truncated opcode
}

var (
	single = floatFormat[float32]{
		value: func(b uint64) float32 { return math.Float32frombits(uint32(b)) },
		bits:  func(f float32) uint64 { return uint64(math.Float32bits(f)) },
		sign:  1 << 31,
		eq:    opF32Eq, abs: opF32Abs, convert: opF32Convert,
		truncated: opLastTrunc - 3, // i64.trunc_sat_f32_s
	}
	double = floatFormat[float64]{
		value: math.Float64frombits,
		bits:  math.Float64bits,
		sign:  1 << 63,
		eq:    opF64Eq, abs: opF64Abs, convert: opF64Convert,
		truncated: opLastTrunc - 1, // i64.trunc_sat_f64_s
	}
)

// addTo adds the format's instructions to ops. Each group is listed in opcode order.
func (f floatFormat[F]) addTo(ops map[opcode]floatOp) {
	const oneOperand, twoOperands = 1, 2
	// add assigns consecutive opcodes to a group, and returns the opcode that follows the group.
	add := func(op opcode, operands int, group ...func(a, b uint64) uint64) opcode {
		for _, calculate := range group {
			ops[op] = floatOp{operands: operands, calculate: calculate}
			op++
		}
		return op
	}
	add(f.eq, twoOperands,
		f.comparison(func(a, b F) bool { return a == b }),
		f.comparison(func(a, b F) bool { return a != b }),
		f.comparison(func(a, b F) bool { return a < b }),
		f.comparison(func(a, b F) bool { return a > b }),
		f.comparison(func(a, b F) bool { return a <= b }),
		f.comparison(func(a, b F) bool { return a >= b }))
	opAdd := add(f.abs, oneOperand,
		func(a, _ uint64) uint64 { return a &^ f.sign }, // abs
		func(a, _ uint64) uint64 { return a ^ f.sign },  // neg
		f.unary(math.Ceil),
		f.unary(math.Floor),
		f.unary(math.Trunc),
		f.unary(math.RoundToEven), // nearest
		f.unary(math.Sqrt))
	add(opAdd, twoOperands,
		f.binary(func(a, b F) F { return a + b }),
		f.binary(func(a, b F) F { return a - b }),
		f.binary(func(a, b F) F { return a * b }),
		f.binary(func(a, b F) F { return a / b }),
		f.minOrMax(func(a, b F) F { return min(a, b) }),
		f.minOrMax(func(a, b F) F { return max(a, b) }),
		func(a, b uint64) uint64 { return a&^f.sign | b&f.sign }) // copysign
	add(f.convert, oneOperand, // convert_i64, signed and unsigned
		func(a, _ uint64) uint64 { return f.bits(F(int64(a))) },
		func(a, _ uint64) uint64 { return f.bits(F(a)) })
	add(f.truncated, oneOperand, // i64.trunc_sat, signed and unsigned
		func(a, _ uint64) uint64 { return uint64(saturate[int64](f.value(a), math.MinInt64, math.MaxInt64)) },
		func(a, _ uint64) uint64 { return saturate[uint64](f.value(a), 0, math.MaxUint64) })
}

// comparison adapts a predicate to an instruction that returns 1 or 0.
func (f floatFormat[F]) comparison(holds func(a, b F) bool) func(a, b uint64) uint64 {
	return func(a, b uint64) uint64 {
		if holds(f.value(a), f.value(b)) {
			return 1
		}
		return 0
	}
}

func (f floatFormat[F]) unary(of func(float64) float64) func(a, b uint64) uint64 {
	return func(a, _ uint64) uint64 { return f.bits(F(of(float64(f.value(a))))) }
}

func (f floatFormat[F]) binary(of func(a, b F) F) func(a, b uint64) uint64 {
	return func(a, b uint64) uint64 { return f.bits(of(f.value(a), f.value(b))) }
}

// minOrMax is like binary, for min and max. A NaN result is computed as a + b, which has the same bits as the
// result of wazero, the other engine that runs these programs. Go's built-in min and max give different bits, and
// both engines must give identical runs.
func (f floatFormat[F]) minOrMax(of func(a, b F) F) func(a, b uint64) uint64 {
	return f.binary(func(a, b F) F {
		if chosen := of(a, b); !math.IsNaN(float64(chosen)) {
			return chosen
		}
		return a + b
	})
}

// saturate truncates f towards zero and clamps it to the range from lowest to highest. It returns 0 for NaN.
func saturate[I int64 | uint64, F float32 | float64](f F, lowest, highest I) I {
	switch {
	case math.IsNaN(float64(f)):
		return 0
	case f <= F(lowest):
		return lowest
	case f >= F(highest):
		return highest
	}
	return I(f)
}
