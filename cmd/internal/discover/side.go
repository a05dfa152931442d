package discover

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// sideFolder holds the files that an experiment needs and the user does not have. It is created
// with its first file, and keeps its first error.
type sideFolder struct {
	dir     string
	created bool
	ignored string // the content of its .gitignore
	err     error
}

// newSideFolder chooses a name that is free.
func newSideFolder(experiment string) sideFolder {
	names := sideNames(experiment)
	return sideFolder{dir: names[len(names)-1]}
}

// sideNames lists chaos.d, chaos-2.d, ... up to the first that is free.
func sideNames(experiment string) (names []string) {
	stem := strings.TrimSuffix(experiment, filepath.Ext(experiment))
	for i, dir := 2, stem+".d"; ; i, dir = i+1, fmt.Sprintf("%s-%d.d", stem, i) {
		if names = append(names, dir); !exists(dir) && dir != experiment {
			return names
		}
	}
}

// path never leads out of the folder.
func (s *sideFolder) path(name string) string { return filepath.Join(s.dir, filepath.Join("/", name)) }

// place makes room for a file. It removes an earlier one, which may be a link to a user's file.
func (s *sideFolder) place(name string) string {
	path := s.path(name)
	s.created, s.err = true, cmp.Or(s.err, os.MkdirAll(filepath.Dir(path), 0o755), os.RemoveAll(path))
	return path
}

func (s *sideFolder) write(name, content string) string {
	path := s.place(name)
	s.err = cmp.Or(s.err, os.WriteFile(path, []byte(content), 0o644))
	return path
}

// writeSecret hides the file from other users and from git.
func (s *sideFolder) writeSecret(name, content string) string {
	s.ignored += filepath.Join("/", name) + "\n"
	s.write(".gitignore", s.ignored)
	path := s.place(name)
	s.err = cmp.Or(s.err, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (s *sideFolder) link(name, to string) {
	path := s.place(name)
	s.err = cmp.Or(s.err, os.Symlink(relativeTo(filepath.Dir(path), to), path))
}

// drop removes a file if it is there, and the folder if that is then empty.
func (s *sideFolder) drop(name string) {
	if s.created {
		s.err = cmp.Or(s.err, os.RemoveAll(s.path(name)))
		s.created = os.Remove(s.dir) != nil
	}
}

func (s *sideFolder) remove() {
	if s.created {
		_ = os.RemoveAll(s.dir) // the caller reports why
	}
}
