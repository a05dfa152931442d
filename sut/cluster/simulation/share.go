package simulation

import (
	"errors"
	"io/fs"
	"path"
	"strings"
	"syscall"
)

// maxSharedFile is the size up to which a program can read a file of the host.
const maxSharedFile = 64 << 20

// A sharedFolder is a folder of the host that a machine's programs can read.
type sharedFolder struct {
	at     string
	files  fs.FS
	copied map[string]bool // names in files that now belong to the machine, even if it has removed them
}

// Share shows a folder of the host at a path of Root. A file is copied when a program first asks for
// it, so a run depends only on the files that it uses. Changes stay on the machine.
func (m *Machine) Share(at string, files fs.FS) error {
	m.folder = sharedFolder{at, files, map[string]bool{}}
	return m.Root.MakeDir(at)
}

// name returns what the folder calls a path of the machine.
func (s sharedFolder) name(file string) (_ string, inside bool) {
	if s.files == nil {
		return "", false
	}
	rest, inside := strings.CutPrefix(file+"/", s.at+"/")
	return path.Clean(rest), inside
}

// copyShared copies a file or an empty directory from the host, with the directories above it.
func (m *Machine) copyShared(file string) error {
	name, inside := m.folder.name(file)
	if !inside || m.folder.copied[name] {
		return nil
	}
	if err := m.copyShared(path.Dir(file)); err != nil {
		return err
	}
	info, missing := fs.Stat(m.folder.files, name)
	var err error
	switch {
	case missing != nil: // the program may create it
	case info.IsDir():
		err = m.Root.MakeDir(file)
	case info.Size() > maxSharedFile:
		err = syscall.EFBIG
	case info.Mode().IsRegular():
		var content []byte
		if content, err = fs.ReadFile(m.folder.files, name); err == nil {
			err = m.Root.Write(file, content)
		}
	}
	m.folder.copied[name] = err == nil
	return err
}

// listShared copies the entries of a directory that a program reads, but for files that are too large.
func (m *Machine) listShared(dir string) error {
	name, inside := m.folder.name(dir)
	if !inside {
		return nil
	}
	entries, _ := fs.ReadDir(m.folder.files, name) // none if the program has made the directory
	for _, e := range entries {
		if err := m.copyShared(path.Join(dir, e.Name())); err != nil && !errors.Is(err, syscall.EFBIG) {
			return err
		}
	}
	return nil
}
