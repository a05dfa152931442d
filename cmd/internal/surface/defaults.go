// Package surface keeps flag defaults from changing by accident, which would alter the behaviour of users' scripts.
// Each release records its defaults in a file. Tests compare the current defaults with those files, and accept only the
// changes that are listed as intended.
package surface

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const (
	defaultsFile = "defaults.txt"         // in each release's directory: FLAG = "VALUE"
	changesFile  = "changed-defaults.txt" // in their parent directory: FLAG = "VALUE" -> "VALUE"
)

// Defaults maps flag names, such as "chaos run --seed", to their quoted default values.
type Defaults map[string]string

// DefaultsOf returns the defaults of root and all its subcommands, including hidden and inherited flags.
func DefaultsOf(root *cobra.Command) Defaults {
	d := Defaults{}
	add := func(f *pflag.Flag) {
		// Escape #, which readLines would take for the start of a comment.
		d[root.CommandPath()+" --"+f.Name] = strings.ReplaceAll(strconv.Quote(f.DefValue), "#", `\x23`)
	}
	root.LocalFlags().VisitAll(add)
	root.InheritedFlags().VisitAll(add)
	for _, sub := range root.Commands() {
		maps.Copy(d, DefaultsOf(sub))
	}
	return d
}

// Record writes the defaults to dir/release/defaults.txt. It fails if that file exists.
func (d Defaults) Record(dir, release string) error {
	var text []byte
	for _, flag := range slices.Sorted(maps.Keys(d)) {
		text = fmt.Appendf(text, "%s = %s\n", flag, d[flag])
	}
	if err := os.MkdirAll(filepath.Join(dir, release), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, release, defaultsFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// Check compares d with every release recorded in dir. It returns an error unless the differences are exactly
// those listed in changed-defaults.txt.
func (d Defaults) Check(dir string) error {
	changes, err := d.changes(dir)
	if err != nil {
		return err
	}
	list := filepath.Join(dir, changesFile)
	listed, err := readLines(list)
	if err != nil {
		return err
	}
	var errs []error
	for _, line := range changes {
		if !slices.Contains(listed, line) {
			errs = append(errs, fmt.Errorf("a default has changed; if you mean that, add this to %s:\n%s", list, line))
		}
	}
	for _, line := range listed {
		if !slices.Contains(changes, line) {
			errs = append(errs, fmt.Errorf("%s lists a change that the program does not have:\n%s", list, line))
		}
	}
	return errors.Join(errs...)
}

// changes returns a line for each default that differs from a release recorded in dir. It ignores removed flags.
func (d Defaults) changes(dir string) (changes []string, err error) {
	records, _ := filepath.Glob(filepath.Join(dir, "*", defaultsFile)) // a bad pattern finds none
	if len(records) == 0 {
		return nil, fmt.Errorf("no release in %s has a %s", dir, defaultsFile)
	}
	for _, record := range records {
		lines, err := readLines(record)
		if err != nil {
			return nil, err
		}
		for _, line := range lines {
			flag, recorded, _ := strings.Cut(line, " = ")
			if current, ok := d[flag]; ok && current != recorded {
				changes = append(changes, line+" -> "+current)
			}
		}
	}
	return changes, nil
}

// readLines returns the trimmed lines of a file, without comments and empty lines.
func readLines(file string) (lines []string, err error) {
	b, err := os.ReadFile(file)
	for line := range strings.Lines(string(b)) {
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) != "" {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines, err
}
