package main

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"math/bits"
	"math/rand/v2"
)

// numbers uses each operation with the values at which it could go wrong, and returns a hash of the results.
func numbers() []byte {
	sum := sha256.New()
	edges := []int64{0, 1, -1, 7, 63, 64, 200, math.MaxInt32, math.MinInt32, math.MaxUint32, math.MaxInt64, math.MinInt64}
	for _, a := range edges {
		for _, b := range edges {
			fmt.Fprint(sum, integers(a, b), integers(uint64(a), uint64(b)), integers(int32(a), int32(b)),
				integers(uint32(a), uint32(b)), integers(int16(a), int16(b)), integers(int8(a), int8(b)))
			fmt.Fprint(sum, floats(float64(a)/2, float64(b)), floats(float32(uint64(a)), float32(b)/float32(a)))
		}
	}
	ranges(sum)
	signatures()
	return sum.Sum(nil)
}

func integers[I int8 | int16 | int32 | int64 | uint32 | uint64](a, b I) string {
	u, by, quotient, remainder := uint64(a), uint8(b), I(0), I(0)
	if b != 0 {
		quotient, remainder = a/b, a%b
	}
	return fmt.Sprint(a+b, a-b, a*b, quotient, remainder, a&b, a|b, a^b, a<<by, a>>by, a>>5, 100-a, min(a, b),
		a == b, a < b, a <= b, a > b, a >= b, bits.RotateLeft64(u, int(b)), bits.RotateLeft32(uint32(a), int(b)),
		bits.LeadingZeros64(u), bits.TrailingZeros64(u), bits.OnesCount64(u))
}

func floats[F float32 | float64](a, b F) string {
	d := float64(a)
	return fmt.Sprint(a+b, a-b, a*b, a/b, -a, a == b, a != b, a < b, a <= b, a > b, a >= b, int64(a*b), uint64(a*b),
		float32(d), math.Abs(d), math.Ceil(d), math.Floor(d), math.Trunc(d), math.RoundToEven(d), math.Sqrt(d),
		math.Copysign(d, float64(b)), min(a, b), max(a, b))
}

// ranges copies, clears, compares and searches bytes, with all kinds of lengths and overlaps.
func ranges(w io.Writer) {
	b, random := make([]byte, 2000), rand.NewChaCha8([32]byte{})
	for n := 0; n < 700; n += 1 + n/40 {
		for _, at := range []int{0, 1, 15, 16, 17, n} {
			random.Read(b)
			copy(b[at:], b[:n])
			copy(b[1000:], b[1000+at:][:n%300])
			clear(b[1290:][:n])
			w.Write(b)
			other := bytes.Clone(b)
			other[at] += byte(n)
			fmt.Fprint(w, bytes.Equal(b[:n], other[:n]), bytes.Compare(b[:n], other[:n]), bytes.IndexByte(b[:n], b[at]))
		}
	}
}

// signatures compares what the host computes with the functions that the program still computes itself.
func signatures() {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, ed25519.SeedSize))
	public := key.Public().(ed25519.PublicKey)
	for _, message := range [][]byte{nil, []byte("nonce")} {
		signature := ed25519.Sign(key, message)
		own, _ := key.Sign(nil, message, crypto.Hash(0))
		if !bytes.Equal(signature, own) || ed25519.VerifyWithOptions(public, message, signature, &ed25519.Options{}) != nil ||
			!ed25519.Verify(public, message, signature) || ed25519.Verify(public, []byte("other"), signature) {
			panic("a signature is wrong")
		}
	}
}
