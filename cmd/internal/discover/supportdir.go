package discover

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// supportDir is the directory, such as chaos.d, for generated files that the experiment refers to. It is
// created with its first file. Its methods record their first error in err, which [Draft.Write] checks.
type supportDir struct {
	dir     string
	created bool
	ignored string // the content of its .gitignore
	err     error
}

// newSupportDir chooses an unused directory name for the experiment at the given path.
func newSupportDir(experiment string) supportDir {
	names := supportDirNames(experiment)
	return supportDir{dir: names[len(names)-1]}
}

// supportDirNames returns chaos.d, chaos-2.d and so on for chaos.yaml, up to and including the first unused
// name.
func supportDirNames(experiment string) (names []string) {
	stem := strings.TrimSuffix(experiment, filepath.Ext(experiment))
	for i, dir := 2, stem+".d"; ; i, dir = i+1, fmt.Sprintf("%s-%d.d", stem, i) {
		names = append(names, dir)
		if !exists(dir) && dir != experiment {
			return names
		}
	}
}

// path returns the path of name in the directory. A name that contains ".." cannot escape it.
func (s *supportDir) path(name string) string { return filepath.Join(s.dir, filepath.Join("/", name)) }

// recordError stores err unless an earlier error is already stored.
func (s *supportDir) recordError(err error) {
	if s.err == nil {
		s.err = err
	}
}

// prepare creates the parent directories of name and returns its path. It removes any existing file, because
// writing through a symlink would overwrite one of the user's files.
func (s *supportDir) prepare(name string) string {
	path := s.path(name)
	s.created = true
	s.recordError(os.MkdirAll(filepath.Dir(path), 0o755))
	s.recordError(os.RemoveAll(path))
	return path
}

func (s *supportDir) write(name, content string) string {
	path := s.prepare(name)
	s.recordError(os.WriteFile(path, []byte(content), 0o644))
	return path
}

// writeSecret writes a file that only its owner can read, and adds it to the directory's .gitignore.
func (s *supportDir) writeSecret(name, content string) string {
	s.ignored += filepath.Join("/", name) + "\n"
	s.write(".gitignore", s.ignored)
	path := s.prepare(name)
	s.recordError(os.WriteFile(path, []byte(content), 0o600))
	return path
}

// link creates name as a relative symlink to the path to.
func (s *supportDir) link(name, to string) {
	path := s.prepare(name)
	s.recordError(os.Symlink(relativeTo(filepath.Dir(path), to), path))
}

// removeFile removes a file if it exists, and then the directory if it is empty.
func (s *supportDir) removeFile(name string) {
	if s.created {
		s.recordError(os.RemoveAll(s.path(name)))
		s.created = os.Remove(s.dir) != nil
	}
}

func (s *supportDir) remove() {
	if s.created {
		_ = os.RemoveAll(s.dir) // best effort: the draft is being discarded
	}
}
