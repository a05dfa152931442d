package rewrite

import "math"

// firstCalculation plus an opcode is the request to calculate with floats. Servers seldom do, so it need
// not be fast.
const firstCalculation = 1 << 16

// Calculate answers a request of a [Translation] that is not for an import.
func Calculate(request int, arguments []uint64) {
	arguments[0] = floats[opcode(request-firstCalculation)].calculate(arguments[0], arguments[1])
}

// A calculation takes and returns the bits of its values.
type calculation struct {
	operands  int
	calculate func(a, b uint64) uint64
}

var floats = func() map[opcode]calculation {
	all := map[opcode]calculation{
		opF32Demote:  {1, func(a, _ uint64) uint64 { return single.bits(float32(double.value(a))) }},
		opF64Promote: {1, func(a, _ uint64) uint64 { return double.bits(float64(single.value(a))) }},
	}
	single.addTo(all)
	double.addTo(all)
	return all
}()

// A format is a type of floats, with the first opcode of each group of its instructions.
type format[F float32 | float64] struct {
	value                       func(uint64) F
	bits                        func(F) uint64
	sign                        uint64
	eq, abs, convert, truncated opcode
}

var (
	single = format[float32]{
		func(b uint64) float32 { return math.Float32frombits(uint32(b)) },
		func(f float32) uint64 { return uint64(math.Float32bits(f)) },
		1 << 31, opF32Eq, opF32Abs, opF32Convert, opLastTrunc - 3,
	}
	double = format[float64]{math.Float64frombits, math.Float64bits, 1 << 63, opF64Eq, opF64Abs, opF64Convert,
		opLastTrunc - 1}
)

// addTo adds the instructions in the order of their opcodes.
func (f format[F]) addTo(all map[opcode]calculation) {
	add := func(op opcode, operands int, group ...func(a, b uint64) uint64) {
		for i, calculate := range group {
			all[op+opcode(i)] = calculation{operands, calculate}
		}
	}
	add(f.eq, 2, f.test(func(a, b F) bool { return a == b }), f.test(func(a, b F) bool { return a != b }),
		f.test(func(a, b F) bool { return a < b }), f.test(func(a, b F) bool { return a > b }),
		f.test(func(a, b F) bool { return a <= b }), f.test(func(a, b F) bool { return a >= b }))
	add(f.abs, 1, func(a, _ uint64) uint64 { return a &^ f.sign }, func(a, _ uint64) uint64 { return a ^ f.sign },
		f.unary(math.Ceil), f.unary(math.Floor), f.unary(math.Trunc), f.unary(math.RoundToEven), f.unary(math.Sqrt))
	add(f.abs+7, 2, f.binary(func(a, b F) F { return a + b }), f.binary(func(a, b F) F { return a - b }),
		f.binary(func(a, b F) F { return a * b }), f.binary(func(a, b F) F { return a / b }),
		f.choice(func(a, b F) F { return min(a, b) }), f.choice(func(a, b F) F { return max(a, b) }),
		func(a, b uint64) uint64 { return a&^f.sign | b&f.sign })
	add(f.convert, 1, func(a, _ uint64) uint64 { return f.bits(F(int64(a))) },
		func(a, _ uint64) uint64 { return f.bits(F(a)) })
	add(f.truncated, 1,
		func(a, _ uint64) uint64 { return uint64(saturate[int64](f.value(a), math.MinInt64, math.MaxInt64)) },
		func(a, _ uint64) uint64 { return saturate[uint64](f.value(a), 0, math.MaxUint64) })
}

func (f format[F]) test(holds func(a, b F) bool) func(a, b uint64) uint64 {
	return func(a, b uint64) uint64 {
		if holds(f.value(a), f.value(b)) {
			return 1
		}
		return 0
	}
}

func (f format[F]) unary(of func(float64) float64) func(a, b uint64) uint64 {
	return func(a, _ uint64) uint64 { return f.bits(F(of(float64(f.value(a))))) }
}

func (f format[F]) binary(of func(a, b F) F) func(a, b uint64) uint64 {
	return func(a, b uint64) uint64 { return f.bits(of(f.value(a), f.value(b))) }
}

// choice is binary for min and max. Its NaN has the bits that wazero gives, unlike that of Go's functions.
func (f format[F]) choice(of func(a, b F) F) func(a, b uint64) uint64 {
	return f.binary(func(a, b F) F {
		if chosen := of(a, b); !math.IsNaN(float64(chosen)) {
			return chosen
		}
		return a + b
	})
}

// saturate returns the integer towards zero that is in a range, or 0 for NaN.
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
