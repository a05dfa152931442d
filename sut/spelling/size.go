package spelling

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// SizePattern matches a size.
const SizePattern = `^\+?` + number + ` ?(?:([kKmMgGtTpP])[iI]?)?[bB]?$`

const maxSize = 1 << 62

var size = regexp.MustCompile(SizePattern)

// ParseSize reads a number of bytes: "4096", "64k", "1.5GB", "10Gi", "1.0 MiB". All units are powers of 1024.
func ParseSize(text string) (int64, error) {
	m := size.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, fmt.Errorf("%q is no size: write 4096, 64KiB or 1.5GB", text)
	}
	shift := 10 * strings.Index("BKMGTP", strings.ToUpper(m[2]))
	digits, decimals, _ := strings.Cut(m[1], ".")
	whole, err := strconv.ParseInt("0"+digits, 10, 64)
	if err != nil || whole > maxSize>>shift {
		return 0, fmt.Errorf("%q is %w: the limit is 4096PiB", text, ErrRange)
	}
	fraction, _ := strconv.ParseFloat("0."+decimals, 64) // digits
	return whole<<shift + int64(math.Round(math.Ldexp(fraction, shift))), nil
}
