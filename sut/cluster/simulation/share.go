package simulation

import (
	"errors"
	"io/fs"
	"path"
	"strings"
	"syscall"
)

// This file makes a host directory readable on a simulated machine. Each file is copied to the machine's root file
// system when a program first uses it, so a run depends only on the files that it uses, and never writes to the
// host.

// maxSharedFile is the size of the largest host file that a program can read.
const maxSharedFile = 64 << 20

// A sharedFolder is a host directory that a machine's programs can read.
type sharedFolder struct {
	mountPoint string // the directory's path on the machine
	files      fs.FS
	copied     map[string]bool // names that are not copied again, so that a file that a program deleted stays deleted
}

// Share makes files visible at the path at in m.Root. A file is copied when a program first uses it, so a run
// depends only on the files that it uses. Changes are not written back to the host.
func (m *Machine) Share(at string, files fs.FS) error {
	m.folder = sharedFolder{at, files, map[string]bool{}}
	return m.Root.MakeDir(at)
}

// relativeName converts a path on the machine to a name in s.files, and reports whether the path is inside the
// shared directory.
func (s sharedFolder) relativeName(file string) (_ string, inside bool) {
	if s.files == nil {
		return "", false
	}
	rest, inside := strings.CutPrefix(file+"/", s.mountPoint+"/")
	return path.Clean(rest), inside
}

// copyShared copies a shared file and its parent directories to the machine, unless that was done before. A
// directory is created without its entries. Paths outside the shared directory are ignored.
func (m *Machine) copyShared(file string) error {
	name, inside := m.folder.relativeName(file)
	if !inside || m.folder.copied[name] {
		return nil
	}
	if err := m.copyShared(path.Dir(file)); err != nil {
		return err
	}
	info, statErr := fs.Stat(m.folder.files, name)
	var err error
	switch {
	case statErr != nil: // the program may create it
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

// copySharedEntries copies the entries of a shared directory that a program is about to list. It skips files that
// are too large.
func (m *Machine) copySharedEntries(dir string) error {
	name, inside := m.folder.relativeName(dir)
	if !inside {
		return nil
	}
	entries, _ := fs.ReadDir(m.folder.files, name) // empty if the directory exists only on the machine
	for _, e := range entries {
		if err := m.copyShared(path.Join(dir, e.Name())); err != nil && !errors.Is(err, syscall.EFBIG) {
			return err
		}
	}
	return nil
}
