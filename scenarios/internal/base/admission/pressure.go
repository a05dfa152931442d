package admission

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

const pressureFile = "/proc/pressure/cpu"

// ErrNoPressure means that the kernel does not report CPU pressure.
var ErrNoPressure = errors.New("the kernel does not report CPU pressure")

// CPUPressure returns the percentage of the last ten seconds in which some task was waiting for a CPU. It requires
// Linux 4.20 or later; see Documentation/accounting/psi.rst in the kernel's source.
func CPUPressure() (float64, error) {
	b, err := os.ReadFile(pressureFile)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNoPressure, err)
	}
	return parsePressure(string(b))
}

// parsePressure extracts the avg10 value from a line such as "some avg10=1.23 avg60=...".
func parsePressure(s string) (float64, error) {
	for line := range strings.Lines(s) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] != "some" {
			continue
		}
		v, ok := strings.CutPrefix(words[1], "avg10=")
		p, err := strconv.ParseFloat(v, 64)
		if !ok || err != nil || !(p >= 0 && p <= 100) {
			break
		}
		return p, nil
	}
	return 0, fmt.Errorf("%w: %q", ErrNoPressure, s)
}
