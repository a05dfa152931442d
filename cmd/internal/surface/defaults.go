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
	defaultsFile = "defaults.txt"         // in the folder of a release: FLAG = "VALUE"
	changesFile  = "changed-defaults.txt" // beside those folders: FLAG = "VALUE" -> "VALUE"
)

// Defaults has the quoted default of each flag, by a name such as "chaos run --seed".
type Defaults map[string]string

// DefaultsOf includes hidden and inherited flags.
func DefaultsOf(root *cobra.Command) Defaults {
	d := Defaults{}
	add := func(f *pflag.Flag) {
		d[root.CommandPath()+" --"+f.Name] = strings.ReplaceAll(strconv.Quote(f.DefValue), "#", `\x23`) // no comment
	}
	root.LocalFlags().VisitAll(add)
	root.InheritedFlags().VisitAll(add)
	for _, sub := range root.Commands() {
		maps.Copy(d, DefaultsOf(sub))
	}
	return d
}

// Record stores the defaults as those of a release in dir. It never replaces a record.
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

// Check fails unless the differences from all releases in dir are exactly the changes that dir lists.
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

// changes leaves out flags that are gone: [Missing] finds those.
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
			flag, was, _ := strings.Cut(line, " = ")
			if is, ok := d[flag]; ok && is != was {
				changes = append(changes, line+" -> "+is)
			}
		}
	}
	return changes, nil
}
