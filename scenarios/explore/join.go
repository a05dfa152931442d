package explore

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// Exploration groups failures with the same name and identity into a Cause, and saves one failing run of each in a
// finding file. Different causes can be one bug, which shows once their findings have been shrunk to the same script (a
// fixed list of requests and faults). This file merges such causes after shrinking.

// SmallFile returns the path of the shrunk version of the given finding file.
func SmallFile(finding string) string {
	if ext := filepath.Ext(finding); strings.EqualFold(ext, ".json") {
		finding = strings.TrimSuffix(finding, ext)
	}
	return finding + ".small.json"
}

// path returns the path of the cause's finding file in dir.
func (c Cause) path(dir string) string {
	return FindingFile(dir, cmp.Or(strings.TrimSuffix(c.File, ".json"), c.Name))
}

// JoinScripts merges the causes whose findings in dir were shrunk to the same script; see [SmallFile]. The
// files of each later cause become examples of the first.
func (s *Summary) JoinScripts(dir string) error {
	var joined []Cause
	var scripts []Finding // parallel to joined; zero for a cause that was not shrunk
	for _, c := range s.Causes {
		small, err := ReadFinding(SmallFile(c.path(dir)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		i := slices.IndexFunc(scripts, small.SameScript) // a zero Finding matches nothing
		if i < 0 {
			joined = append(joined, c)
			scripts = append(scripts, small)
			continue
		}
		// Examples is a space-separated list of file names.
		examples := strings.Fields(joined[i].Examples + " " + filepath.Base(c.path(dir)) + " " + c.Examples)
		joined[i].Runs = joined[i].Runs + c.Runs
		joined[i].Examples = strings.Join(examples, " ")
	}
	s.Causes = joined
	return nil
}
