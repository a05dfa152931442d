package explore

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// SmallFile returns the path of the shrunk version of the given finding file.
func SmallFile(finding string) string {
	if ext := filepath.Ext(finding); strings.EqualFold(ext, ".json") {
		finding = strings.TrimSuffix(finding, ext)
	}
	return finding + ".small.json"
}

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
		i := slices.IndexFunc(scripts, small.SameScript)
		if i < 0 {
			joined, scripts = append(joined, c), append(scripts, small)
			continue
		}
		examples := strings.Fields(joined[i].Examples + " " + filepath.Base(c.path(dir)) + " " + c.Examples)
		joined[i].Runs, joined[i].Examples = joined[i].Runs+c.Runs, strings.Join(examples, " ")
	}
	s.Causes = joined
	return nil
}
