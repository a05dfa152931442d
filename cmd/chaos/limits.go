package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file rejects unreasonable input before a command starts its work: flag values that are too large or empty, and
// oversized files. The root command runs checkFlagLimits before every subcommand.

// maxSmallFile limits policies, keys and signed statements, in bytes.
const maxSmallFile = 16 << 20

// Upper limits of numeric flags by name. They apply to every command that has the flag.
var (
	maxCounts = map[string]int{
		"branches": 10_000, "moments": 10_000, "repeat": 10_000, "tries": 10_000, "rounds": 100_000,
		"explore": 10_000_000, "runs": 10_000_000, "procs": 1024,
	}
	maxHours = map[string]time.Duration{"for": 7 * 24, "faults-for": 24, "window": 1} // in hours
)

// nonEmptyFlags are the flags without which a command checks less. An empty value is an error, because otherwise
// --policy "$UNSET" in a script would silently skip a check.
var nonEmptyFlags = []string{"against", "baseline", "build", "build-of", "explore", "max-age", "plan", "policy",
	"previous", "regressions", "sign", "statement"}

// checkNonEmptyFlags rejects an empty value or a negative duration for any of nonEmptyFlags.
func checkNonEmptyFlags(flags *pflag.FlagSet) error {
	for _, name := range nonEmptyFlags {
		if flags.Changed(name) && flags.Lookup(name).Value.String() == "" {
			return fmt.Errorf("--%s is empty: give it a value, or leave the flag out", name)
		}
		if d, err := flags.GetDuration(name); err == nil && d < 0 {
			return fmt.Errorf("--%s is %v, and must not be negative", name, d)
		}
	}
	return nil
}

// checkFlagLimits applies maxCounts, maxHours and nonEmptyFlags to cmd. GetInt and GetDuration fail for a flag that cmd
// lacks or that has another type, and such a flag is skipped.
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
	return checkNonEmptyFlags(cmd.Flags())
}

// readRawFile returns the unmodified bytes of a small text file, as needed for its digest. It uses spelling.Read
// only to validate the file, since that function normalizes the encoding and line endings.
func readRawFile(path string) ([]byte, error) {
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
