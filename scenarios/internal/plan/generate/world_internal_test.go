package generate

import (
	"fmt"
	"hash/crc32"
	"testing"
)

// A stored plan that names no features must get those that its seed had in release 0.7.0.
func TestASeedKeepsItsFeatures(t *testing.T) {
	const want = 0x508c2643 // computed with release 0.7.0
	sum := crc32.NewIEEE()
	for seed := range uint64(50) {
		_, _ = fmt.Fprintln(sum, featuresOfSeed(seed, ""))
	}
	if got := sum.Sum32(); got != want {
		t.Errorf("the checksum of the features is %#x, want %#x: list a new feature last, and leave it out in "+
			"featuresOfSeed", got, want)
	}
}
