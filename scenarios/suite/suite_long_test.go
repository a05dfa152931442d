//go:build long

package suite_test

import (
	"flag"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

func TestFoundingPromisesInTheSimulation(t *testing.T) {
	program.NeedSimulation(t)
	setDefaults(t, map[string]string{"backend": "simulation", "seed": "1", "out": t.TempDir()})
	runSpecs(t)
}

// setDefaults sets the flags that were not given.
func setDefaults(t *testing.T, values map[string]string) {
	flag.Visit(func(f *flag.Flag) { delete(values, f.Name) })
	for name, value := range values {
		if err := flag.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}
}
