package spelling

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// SizePattern is a regular expression for the syntax that [ParseSize] accepts.
const SizePattern = `^\+?` + numberPattern + ` ?(?:([kKmMgGtTpP])[iI]?)?[bB]?$`

const maxSize = 1 << 62

var sizeRegexp = regexp.MustCompile(SizePattern)

// ParseSize reads a number of bytes: "4096", "64k", "1.5GB", "10Gi", "1.0 MiB". All units are powers of 1024.
func ParseSize(text string) (int64, error) {
	m := sizeRegexp.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, fmt.Errorf("%q is not a size: write 4096, 64KiB or 1.5GB", text)
	}
	number, unit := m[1], m[2]
	shift := 10 * strings.Index("BKMGTP", strings.ToUpper(unit)) // an empty unit has index 0, like B
	digits, decimals, _ := strings.Cut(number, ".")
	whole, err := strconv.ParseInt("0"+digits, 10, 64)
	if err != nil || whole > maxSize>>shift {
		return 0, fmt.Errorf("%q is %w: the limit is 4096PiB", text, ErrRange)
	}
	fraction, _ := strconv.ParseFloat("0."+decimals, 64) // cannot fail: decimals has only digits
	return whole<<shift + int64(math.Round(math.Ldexp(fraction, shift))), nil
}
