package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/spelling"
)

// maxSmallFile limits policies, keys and signed statements, in bytes.
const maxSmallFile = 16 << 20

// Limits of flags, in every command that has them.
var (
	maxCounts = map[string]int{
		"branches": 10_000, "moments": 10_000, "repeat": 10_000, "tries": 10_000, "rounds": 100_000,
		"explore": 10_000_000, "runs": 10_000_000, "procs": 1024,
	}
	maxHours = map[string]time.Duration{"for": 7 * 24, "faults-for": 24, "window": 1}
)

// guards are the flags without which a command checks less. A variable that is not set must not pass for their
// absence.
var guards = []string{"against", "baseline", "binary", "build", "build-of", "explore", "max-age", "plan", "policy",
	"previous", "regressions", "sign", "statement", "subject"}

func checkGuards(flags *pflag.FlagSet) error {
	for _, name := range guards {
		if flags.Changed(name) && flags.Lookup(name).Value.String() == "" {
			return fmt.Errorf("--%s is empty: give it a value, or leave the flag out", name)
		}
		if d, err := flags.GetDuration(name); err == nil && d < 0 {
			return fmt.Errorf("--%s is %v, and must not be negative", name, d)
		}
	}
	return nil
}

func checkFlagLimits(cmd *cobra.Command, _ []string) error {
	for name, limit := range maxCounts {
		if n, err := cmd.Flags().GetInt(name); err == nil && n > limit {
			return fmt.Errorf("--%s is %d, and the limit is %d", name, n, limit)
		}
	}
	for name, limit := range maxHours {
		if d, err := cmd.Flags().GetDuration(name); err == nil && d > limit*time.Hour {
			return fmt.Errorf("--%s is %v, and the limit is %dh", name, d, limit)
		}
	}
	return checkGuards(cmd.Flags())
}

// readExactly returns a small file byte for byte, as its digest needs it.
func readExactly(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	var raw bytes.Buffer
	if _, err := spelling.Read(io.TeeReader(f, &raw), maxSmallFile); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return raw.Bytes(), nil
}
